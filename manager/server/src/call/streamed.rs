//! Long responses: if their source is lost, the caller gets a gRPC status with a text instead of a broken connection.

use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Body as _, Frame};
use tonic::Status;
use tonic::body::Body;

use crate::call::gate::Response;

/// Returns the same response; it ends with the status `lost` when it breaks off, or when `ended` resolves.
pub(crate) fn or_else(
    response: Response,
    ended: impl Future<Output = ()> + Send + 'static,
    lost: impl Fn() -> Status + Send + 'static,
) -> Response {
    let (parts, mut body) = response.into_parts();
    let frames = async_stream::stream! {
        tokio::pin!(ended);
        loop {
            let frame = tokio::select! {
                biased;
                frame = body.frame() => frame,
                () = &mut ended => Some(Err(lost())),
            };
            match frame {
                Some(Ok(frame)) => yield Ok::<_, Status>(frame),
                Some(Err(_)) => {
                    let mut trailers = http::HeaderMap::new();
                    if lost().add_header(&mut trailers).is_ok() {
                        yield Ok(Frame::trailers(trailers));
                    }
                    return;
                }
                None => return,
            }
        }
    };
    http::Response::from_parts(parts, Body::new(StreamBody::new(frames)))
}

/// Returns the same response; it ends with the status that `ended` returns, even if there is always more of it.
pub(crate) fn until(
    response: Response,
    ended: impl Future<Output = Status> + Send + Unpin + 'static,
) -> Response {
    let (parts, mut body) = response.into_parts();
    if body.is_end_stream() {
        return http::Response::from_parts(parts, body);
    }
    let frames = async_stream::stream! {
        let mut ended = ended;
        loop {
            tokio::select! {
                biased;
                status = &mut ended => {
                    let mut trailers = http::HeaderMap::new();
                    if status.add_header(&mut trailers).is_ok() {
                        yield Ok(Frame::trailers(trailers));
                    }
                    return;
                }
                frame = body.frame() => match frame {
                    Some(frame) => yield frame,
                    None => return,
                },
            }
        }
    };
    http::Response::from_parts(parts, Body::new(StreamBody::new(frames)))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn end(
        pieces: Vec<Result<&'static str, Status>>,
        ended: impl Future<Output = ()> + Send + 'static,
    ) -> String {
        let pieces = pieces.into_iter().map(|piece| piece.map(|text| Frame::data(bytes::Bytes::from(text))));
        let open = futures::StreamExt::chain(futures::stream::iter(pieces), futures::stream::pending());
        let response = http::Response::new(Body::new(StreamBody::new(open)));
        let whole =
            or_else(response, ended, || Status::unavailable("gone")).into_body().collect().await.unwrap();
        let trailers = whole.trailers().cloned().unwrap_or_default();
        let code = trailers.get("grpc-status").map(|code| code.to_str().unwrap().to_owned());
        format!("{} {}", String::from_utf8(whole.to_bytes().to_vec()).unwrap(), code.unwrap_or_default())
    }

    #[tokio::test]
    async fn an_answer_that_breaks_off_ends_in_words() {
        let broken = vec![Ok("a"), Err(Status::unknown("h2"))];
        assert_eq!(end(broken, std::future::pending()).await, "a 14");
        assert_eq!(end(vec![Ok("a"), Ok("b")], std::future::ready(())).await, "ab 14");
    }
}
