//! Warnings about two tasks that write to one volume.

use super::{Stack, cluster};

#[tokio::test]
async fn the_change_that_adds_a_second_writer_warns_and_succeeds() {
    let cluster = cluster().await;
    let mut stack = Stack::new(&cluster, "shop".into());
    let warnings =
        |output: Result<String, String>| output.unwrap().matches("write to volume shop_data").count();
    for (image, order, flags, count) in [
        ("db:1", "stop-first", "--strict", 0),
        ("db:1", "start-first", "--strict --dry-run", 1),
        ("db:1", "start-first", "--strict", 1),
        ("db:2", "start-first", "--strict", 0),
        ("db:2", "stop-first", "--strict", 0),
    ] {
        let deploy = format!("deploy: {{update_config: {{monitor: 50ms, order: {order}}}}}");
        let file = format!(
            "services: {{db: {{image: '{image}', volumes: ['data:/data'], {deploy}}}}}\nvolumes: {{data: }}"
        );
        assert_eq!(warnings(stack.deploy(&file, flags).await), count, "{}", stack.log);
    }
    for (command, count) in [
        ("service scale --dry-run shop_db=2", 1),
        ("service scale shop_db=2", 1),
        ("service scale shop_db=3", 0),
        ("service update --rollback-order start-first shop_db", 1),
    ] {
        assert_eq!(warnings(stack.run(command).await), count, "{}", stack.log);
    }
}
