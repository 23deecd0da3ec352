//! The extractor and the response type of every command handler.

use std::marker::PhantomData;

use actix_web::dev::Payload;
use actix_web::{FromRequest, HttpRequest, HttpResponse, web};
use futures_util::future::LocalBoxFuture;

use super::caller::KeyOwner;
use super::commands;
use super::error::ApiError;
use super::state::AppState;
use crate::commands::Command;

/// The first, stored or replayed response to a command.
pub type CommandResponse = HttpResponse;

/// An authenticated request for the command `C`.
pub struct Idempotent<C> {
    request: HttpRequest,
    payload: web::Payload,
    caller: KeyOwner,
    command: PhantomData<C>,
}

impl<C: 'static> FromRequest for Idempotent<C> {
    type Error = actix_web::Error;
    type Future = LocalBoxFuture<'static, Result<Self, Self::Error>>;

    fn from_request(request: &HttpRequest, payload: &mut Payload) -> Self::Future {
        let parts = <(HttpRequest, web::Payload, KeyOwner)>::from_request(request, payload);
        Box::pin(async move {
            let (request, payload, caller) = parts.await?;
            Ok(Idempotent { request, payload, caller, command: PhantomData })
        })
    }
}

impl<C: Command + Clone> Idempotent<C> {
    /// Executes the command, or replays its stored response.
    pub async fn submit(self, app: &AppState) -> Result<CommandResponse, ApiError> {
        commands::handle::<C>(self.request, self.payload, app, self.caller).await
    }
}
