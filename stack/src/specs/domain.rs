//! Domains of a service: `x-domains: [app.example.com, "example.com/api:9000"]`.

use std::collections::BTreeMap;

use swarm_types::domain::Domain;
use swarm_types::domain::acme::own_certificate;

use super::Scope;
use crate::extension::Extension;
use crate::model::Service;
use crate::value::Context;

const KEY: &str = Extension::Domains.name();
const CERTIFICATES: &str = Extension::DomainCertificates.name();

/// Returns the domains of a service.
pub(super) fn domains(scope: &Scope<'_>, service: &Service, context: &mut Context<'_>) -> Vec<Domain> {
    let mut domains = Vec::new();
    for text in service.extensions.texts(Extension::Domains) {
        match text.map(str::parse::<Domain>) {
            _ if !domains.is_empty() && text.is_some_and(is_option) => {
                let option = text.unwrap_or_default();
                let why = format!(
                    "`{option}` is an option, and YAML splits lists at commas: quote it with its domain"
                );
                context.error(service.at, format!("{KEY}: {why}"));
            }
            Some(Ok(domain)) => domains.push(with_login_of_stack(scope, domain)),
            Some(Err(error)) => context.error(service.at, format!("{KEY}: {error}")),
            None => context.error(service.at, format!("{KEY}: expected a name, or a list of names")),
        }
    }
    domains
}

/// True if the text is valid after the comma of a domain.
fn is_option(text: &str) -> bool {
    !text.is_empty() && format!("a.example,{text}").parse::<Domain>().is_ok()
}

/// Gives a login service that is in the same file the name that it has in the cluster.
fn with_login_of_stack(scope: &Scope<'_>, mut domain: Domain) -> Domain {
    if let Some(login) = &mut domain.rules.login
        && scope.project.services.keys().any(|name| name.eq_ignore_ascii_case(&login.url.host))
    {
        login.url.host = format!("{}_{}", scope.stack, login.url.host).to_ascii_lowercase();
    }
    domain
}

/// Returns the names of secrets with certificates, by domain: `[app.example.com=SECRET]`.
pub(super) fn certificates(service: &Service, context: &mut Context<'_>) -> BTreeMap<String, String> {
    let mut certificates = BTreeMap::new();
    for text in service.extensions.texts(Extension::DomainCertificates) {
        let expected = || "expected a list of NAME=SECRET".to_owned();
        match text.ok_or_else(expected).and_then(own_certificate) {
            Ok((name, secret)) => drop(certificates.insert(name, secret)),
            Err(error) => context.error(service.at, format!("{CERTIFICATES}: {error}")),
        }
    }
    certificates
}
