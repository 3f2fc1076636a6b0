//! Checks of image names, with an error message for the user.

use super::{Invalid, invalid};
use crate::image::name::{ImageName, NotAnImage};

pub(super) fn image(image: &str) -> Result<(), Invalid> {
    if image.is_empty() {
        return invalid("image", "an image is required");
    }
    match ImageName::parse(image) {
        Ok(_) => Ok(()),
        Err(NotAnImage::Uppercase(path)) => {
            invalid("image", format!("`{image}`: repository name ({path}) must be lowercase"))
        }
        Err(NotAnImage::Format | NotAnImage::TooLong) => {
            invalid("image", format!("`{image}`: invalid reference format"))
        }
    }
}
