//! Pushes images to Debian's registry, and checks the errors of rejected pushes.

use std::sync::Mutex;

use super::super::compression::Compression;
use super::super::testing::Tar;
use super::super::testing::real_registry::RealRegistry;
use super::super::{PullProgress, RegistrySettings, Settings};
use super::*;

const LOGIN: &str = "auth: {htpasswd: {realm: r, path: @DIR@/users}}";

fn quiet(_: PullProgress) {}

fn store(registry: RegistrySettings) -> (tempfile::TempDir, ImageStore) {
    let dir = tempfile::tempdir().unwrap();
    let settings = Settings { registry, ..Settings::default() };
    let store = ImageStore::open_with(dir.path().join("s"), settings).unwrap();
    (dir, store)
}

fn bob(password: &str) -> RegistryAuth {
    RegistryAuth { username: "bob".into(), password: password.into() }
}

fn layers(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| Tar::default().file("f", text).end()).collect()
}

#[tokio::test]
#[ignore = "needs root, docker-registry"]
async fn what_is_pushed_can_be_pulled_and_is_not_sent_twice() {
    let registry = RealRegistry::start(LOGIN).await;
    let auth = bob("secret");
    registry.push("team/a:1", &layers(&["base", "a"]), Compression::Gzip, Some(&auth)).await;
    let (_dir, here) = store(RegistrySettings::default());
    let (from, to) = (registry.reference("team/a:1"), registry.reference("other/b:2"));
    here.pull(&from, Some(&auth), &quiet).await.unwrap();
    assert!(here.tag(&from.familiar(), &to).unwrap());
    let said = Mutex::new(Vec::new());
    let tell = |line: String| said.lock().unwrap().push(line);
    let digest = here.push(&to, Some(&auth), &tell).await.unwrap();
    let count = |words: &str| said.lock().unwrap().iter().filter(|line| line.ends_with(words)).count();
    assert_eq!((count("Pushed"), count("exists")), (3, 0), "two layers and the configuration");
    here.push(&to, Some(&auth), &tell).await.unwrap();
    assert_eq!((count("Pushed"), count("exists")), (3, 3));

    let (_dir, there) = store(RegistrySettings::default());
    there.pull(&to, Some(&auth), &quiet).await.unwrap();
    let [here, there] = [&here, &there].map(|store| store.resolve(&to.familiar()).unwrap());
    assert_eq!(here.id, there.id);
    assert!(
        there.repo_digests[0].ends_with(digest.as_str())
            && here.repo_digests.contains(&there.repo_digests[0])
    );
}

#[tokio::test]
#[ignore = "needs root, docker-registry"]
async fn a_login_is_asked_for_and_checked() {
    let registry = RealRegistry::start(LOGIN).await;
    let (_dir, here) = store(RegistrySettings::default());
    here.check_login(&registry.address, &bob("secret")).await.unwrap();
    let refused = here.check_login(&registry.address, &bob("wrong")).await.unwrap_err();
    let expected = format!("unauthorized: registry {} rejected the credentials of bob", registry.address);
    assert_eq!(refused.to_string(), expected);

    registry.push("a:1", &layers(&["a"]), Compression::Gzip, Some(&bob("secret"))).await;
    let name = registry.reference("a:1");
    here.pull(&name, Some(&bob("secret")), &quiet).await.unwrap();
    let refused = here.push(&name, None, &|_| {}).await.unwrap_err();
    assert!(refused.to_string().contains(&format!("`swarmctl login {}`", registry.address)), "{refused}");
    let missing = here.push(&registry.reference("b:1"), None, &|_| {}).await.unwrap_err();
    assert!(matches!(missing, PushError::NoSuchImage(_)));
}
