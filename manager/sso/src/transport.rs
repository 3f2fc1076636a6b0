//! Requests to the provider: HTTPS only, without redirects, and bounded in time and size.

use std::io;
use std::pin::Pin;
use std::time::Duration;

use openidconnect::{AsyncHttpClient, HttpRequest, HttpResponse};
use reqwest::{Certificate, Client, redirect};
use swarm_sys::error::chain;

const PATIENCE: Duration = Duration::from_secs(8);
const MOST_BYTES: usize = 1 << 20;

type Answer = Pin<Box<dyn Future<Output = io::Result<HttpResponse>> + Send>>;

/// Sends a request. Tests play the provider with their own function.
pub(crate) struct Transport(pub(crate) Box<dyn Fn(HttpRequest) -> Answer + Send + Sync>);

impl Transport {
    /// `roots_pem`: authorities that are trusted beside those of the system.
    pub(crate) fn https(roots_pem: &str) -> Result<Transport, reqwest::Error> {
        swarm_sys::tls::install_provider();
        let client = Client::builder()
            .tls_certs_merge(Certificate::from_pem_bundle(roots_pem.as_bytes())?)
            .https_only(true)
            .redirect(redirect::Policy::none())
            .user_agent(concat!("swarmd/", env!("CARGO_PKG_VERSION")))
            .timeout(PATIENCE)
            .build()?;
        Ok(Transport(Box::new(move |request| Box::pin(send(client.clone(), request)))))
    }
}

impl AsyncHttpClient<'_> for Transport {
    type Error = io::Error;
    type Future = Answer;

    fn call(&self, request: HttpRequest) -> Answer {
        (self.0)(request)
    }
}

async fn send(client: Client, request: HttpRequest) -> io::Result<HttpResponse> {
    let failed = |e: reqwest::Error| io::Error::other(chain(&e));
    let mut answer = client.execute(request.try_into().map_err(failed)?).await.map_err(failed)?;
    let mut response = HttpResponse::default();
    *response.status_mut() = answer.status();
    response.headers_mut().clone_from(answer.headers());
    while let Some(chunk) = answer.chunk().await.map_err(failed)? {
        response.body_mut().extend_from_slice(&chunk);
        if response.body().len() > MOST_BYTES {
            return Err(io::Error::other("the response is larger than 1 MiB"));
        }
    }
    Ok(response)
}
