//! The answers to PostgreSQL's requests for a password: in plain, by MD5, or by SCRAM with or
//! without channel binding.

use fallible_iterator::FallibleIterator;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{
    self, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256,
};
use postgres_protocol::message::backend::{AuthenticationSaslBody, Message};
use postgres_protocol::message::frontend;

use super::socket::Socket;
use super::{server_error, unexpected_response};
use crate::database::{AuthMethod, Cause, ChannelBinding, DatabaseError, Result, Security, Server};

/// Logs in, and waits until the server is ready for queries. A method that the settings rule out
/// is refused before anything is derived from the password.
pub(super) fn authenticate(socket: &mut Socket, server: &Server) -> Result<()> {
    let security = &server.security;
    let password = server.password.as_bytes();
    let mut scram = None;
    let mut was_asked = false;
    loop {
        socket.flush_output()?;
        socket.check_deadline()?;
        match (socket.receive()?, &mut scram) {
            (Message::ErrorResponse(error), _) => return Err(server_error(&error)),
            (Message::AuthenticationCleartextPassword, None) => {
                check_method(AuthMethod::Password, security)?;
                was_asked = true;
                frontend::password_message(password, &mut socket.output)?;
            }
            (Message::AuthenticationMd5Password(body), None) => {
                check_method(AuthMethod::Md5, security)?;
                was_asked = true;
                let hash = md5_hash(server.user.as_bytes(), password, body.salt());
                frontend::password_message(hash.as_bytes(), &mut socket.output)?;
            }
            (Message::AuthenticationSasl(body), None) => {
                let (mechanism, binding) = choose_mechanism(&body, socket, security)?;
                check_method(AuthMethod::Scram, security)?;
                was_asked = true;
                let scram = scram.insert(ScramSha256::new(password, binding));
                frontend::sasl_initial_response(mechanism, scram.message(), &mut socket.output)?;
            }
            (Message::AuthenticationSaslContinue(body), Some(scram)) => {
                scram.update(body.data())?;
                frontend::sasl_response(scram.message(), &mut socket.output)?;
            }
            (Message::AuthenticationSaslFinal(body), Some(exchange)) => {
                exchange.finish(body.data())?;
                scram = None;
            }
            (
                Message::AuthenticationSasl(_)
                | Message::AuthenticationGss
                | Message::AuthenticationSspi,
                _,
            ) => return Err(unsupported_method()),
            (Message::ReadyForQuery(_), None) if was_asked => return Ok(()),
            (Message::ReadyForQuery(_), None) => return check_method(AuthMethod::None, security),
            // A server that has begun SCRAM must prove that it knows the password.
            (Message::AuthenticationOk | Message::ReadyForQuery(_), Some(_)) => {
                return Err(unexpected_response());
            }
            _ => {}
        }
    }
}

/// Fails if `channel_binding` or `require_auth` rules out the method that the server has chosen.
fn check_method(method: AuthMethod, security: &Security) -> Result<()> {
    let demand = if security.refused_methods.contains(&method) {
        "require_auth"
    } else if security.channel_binding == ChannelBinding::Require && method != AuthMethod::Scram {
        "channel_binding=require"
    } else {
        return Ok(());
    };

    let choice = match method {
        AuthMethod::None => "asks for no password",
        AuthMethod::Password => "asks for the password in plain text",
        AuthMethod::Md5 => "asks for the password by MD5",
        AuthMethod::Scram => "asks for the password by SCRAM",
    };
    let message = format!("the server {choice}, which {demand} rules out");
    Err(DatabaseError::new(Cause::Other, message))
}

/// Chooses among the server's SASL mechanisms, and returns that with its channel binding.
fn choose_mechanism(
    offer: &AuthenticationSaslBody,
    socket: &Socket,
    security: &Security,
) -> Result<(&'static str, sasl::ChannelBinding)> {
    let offers = |wanted| offer.mechanisms().any(|mechanism| Ok(mechanism == wanted));
    let end_point = match socket.server_certificate() {
        Some(certificate) if security.channel_binding != ChannelBinding::Disable => {
            ottla_link::tls::server_end_point(certificate)
        }
        _ => None,
    };

    let (binding, obstacle) = match end_point {
        Some(hash) if offers(SCRAM_SHA_256_PLUS)? => {
            let binding = sasl::ChannelBinding::tls_server_end_point(hash);
            return Ok((SCRAM_SHA_256_PLUS, binding));
        }
        // A server that did offer it learns from this that its offer was removed on the way.
        Some(_) => (
            sasl::ChannelBinding::unrequested(),
            "the server does not offer it",
        ),
        None => (
            sasl::ChannelBinding::unsupported(),
            "the key or the signature of the server's certificate does not allow it",
        ),
    };

    if security.channel_binding == ChannelBinding::Require {
        let message =
            format!("channel_binding=require asks for {SCRAM_SHA_256_PLUS}, and {obstacle}");
        return Err(DatabaseError::new(Cause::Other, message));
    }
    if !offers(SCRAM_SHA_256)? {
        return Err(unsupported_method());
    }
    Ok((SCRAM_SHA_256, binding))
}

fn unsupported_method() -> DatabaseError {
    DatabaseError::new(
        Cause::Login,
        "Ottla logs in only by password or certificate",
    )
}
