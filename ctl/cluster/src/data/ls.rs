//! `swarmctl secret ls` and `swarmctl config ls`: list secrets or configs.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::filter::data::{LIST, fits};
use swarm_proto::v1::{self, DataEntry, ListDataRequest};
use swarm_types::data::DataKind;
use swarm_types::time::Timestamp;

use super::inspect::object;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Only entries that match: id, name (prefix), names (exact) or label
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    #[command(flatten)]
    format: Format,
    /// Also list older versions that still exist
    #[arg(short, long)]
    all: bool,
}

pub(crate) async fn run(kind: DataKind, args: Args, client: &Client) -> Outcome {
    let filters = Filters::from_flags(&args.filter, LIST)?;
    let request =
        ListDataRequest { kind: v1::DataKind::from(kind).into(), all: args.all, knows_stacks: true };
    let entries = client.control().list_data(request).await?.into_inner().data;
    output::text(&listing(kind, entries, &filters, system::now())?.render(&args.format)?);
    Ok(())
}

fn listing(kind: DataKind, entries: Vec<DataEntry>, filters: &Filters, now: Timestamp) -> Outcome<Listing> {
    let mut found = Vec::with_capacity(entries.len());
    for entry in entries {
        let services = entry.services.join(",");
        let data = object(entry)?;
        if fits(filters, &data) {
            found.push((data, services));
        }
    }
    found.sort_by_cached_key(|(data, _)| {
        (data.spec.annotations.name.clone(), std::cmp::Reverse(data.revision))
    });
    Ok(Listing::of(&found)
        .column("ID", "ID", |(data, _)| data.id.as_str())
        .column("Name", "NAME", |(data, _)| &data.spec.annotations.name)
        // Docker shows the secret store plugin here, which swarmd does not support.
        .when(kind == DataKind::Secret, |list| list.column("Driver", "DRIVER", |_| ""))
        .column("CreatedAt", "CREATED", |(data, _)| human::ago(data.meta.created_at, now))
        .column("UpdatedAt", "UPDATED", |(data, _)| human::ago(data.meta.updated_at, now))
        .column("Version", "VERSION", |(data, _)| data.revision)
        .field("Labels", |(data, _)| human::labels(&data.spec.annotations.labels))
        .field("Services", |(_, services)| services)
        .finish())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use swarm_types::data::DataObject;
    use swarm_types::data::{Content, DataSpec};
    use swarm_types::meta::{Annotations, Meta};

    use super::*;

    fn show(kind: DataKind, filter: &[&str]) -> String {
        let entry = |id: &str, name: &str, revision: u64| {
            let labels = [("tier".to_owned(), name.to_owned())].into();
            let spec = DataSpec {
                annotations: Annotations { name: name.into(), labels },
                content: Content::from(b"hunter2".to_vec()),
                is_template: false,
            };
            let meta =
                Meta { created_at: Timestamp(60_000), updated_at: Timestamp(120_000), ..Meta::default() };
            let data = DataObject { id: id.into(), kind, spec, revision, meta, ..DataObject::default() };
            DataEntry { object: Some((&data).into()), services: vec!["web".into()] }
        };
        let entries = vec![entry("b1", "db", 1), entry("b2", "db", 2), entry("a1", "api", 1)];
        let filters =
            Filters::from_flags(&filter.iter().map(ToString::to_string).collect::<Vec<_>>(), LIST).unwrap();
        listing(kind, entries, &filters, Timestamp(300_000)).unwrap().render(&Format::default()).unwrap()
    }

    #[test]
    fn newest_versions_first() {
        expect![[r#"
            ID        NAME      DRIVER    CREATED         UPDATED         VERSION
            a1        api                 4 minutes ago   3 minutes ago   1
            b2        db                  4 minutes ago   3 minutes ago   2
            b1        db                  4 minutes ago   3 minutes ago   1
        "#]]
        .assert_eq(&show(DataKind::Secret, &[]));
        expect![[r#"
            ID        NAME      CREATED         UPDATED         VERSION
            a1        api       4 minutes ago   3 minutes ago   1
        "#]]
        .assert_eq(&show(DataKind::Config, &["name=a", "label=tier=api"]));
    }
}
