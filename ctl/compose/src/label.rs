//! Labels by which Compose finds the containers, networks and volumes of a project.

pub(crate) const PROJECT: &str = "com.docker.compose.project";
pub(crate) const SERVICE: &str = "com.docker.compose.service";
pub(crate) const NUMBER: &str = "com.docker.compose.container-number";
/// `True` for a container of `run`.
pub(crate) const ONE_OFF: &str = "com.docker.compose.oneoff";
/// Hash of the settings from which an object was made.
pub(crate) const HASH: &str = "com.docker.compose.config-hash";
/// Id of the image from which a container was made.
pub(crate) const IMAGE: &str = "com.docker.compose.image";
pub(crate) const DEPENDS_ON: &str = "com.docker.compose.depends_on";
pub(crate) const VERSION: &str = "com.docker.compose.version";
pub(crate) const FILES: &str = "com.docker.compose.project.config_files";
pub(crate) const FOLDER: &str = "com.docker.compose.project.working_dir";
/// Key of a network in its file.
pub(crate) const NETWORK: &str = "com.docker.compose.network";
/// Key of a volume in its file.
pub(crate) const VOLUME: &str = "com.docker.compose.volume";
/// Name of the container that this one replaces.
pub(crate) const REPLACE: &str = "com.docker.compose.replace";
