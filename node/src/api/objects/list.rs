//! Filters and pages the objects of one kind, and describes their form.

use std::collections::HashSet;

use objects::{Facts, Field, Kind, Site};
use ops::ApiError;
use proto::ops::{ListObjectsRequest, Object, ObjectField, ObjectsReply};

use crate::api::configure::preview::parse_candidate;
use crate::api::configure::proposal::parsed_revision;
use crate::api::configure::queue::QUICK_QUERIES;
use crate::status::{NodeView, Query};

const DEFAULT_LIMIT: u32 = 100;
const MAX_LISTED: usize = 1_000;
const MAX_SEARCH_WORDS: usize = 16;

impl Query for ListObjectsRequest {
    async fn answer(self, ctx: &NodeView) -> Result<ObjectsReply, ApiError> {
        let ctx = ctx.clone();
        QUICK_QUERIES
            .take_turn()
            .await
            .run(move || list(&ctx, &self))
            .await
    }
}

fn list(ctx: &NodeView, request: &ListObjectsRequest) -> Result<ObjectsReply, ApiError> {
    let (kind, state) = (
        Kind::named(&request.kind).map_err(ApiError::invalid)?,
        ctx.cluster.control.state(),
    );
    let (search, limit) = (
        request.search().to_lowercase(),
        request.limit.unwrap_or(DEFAULT_LIMIT) as usize,
    );
    let words: Vec<_> = search.split_whitespace().collect();
    if limit > MAX_LISTED || words.len() > MAX_SEARCH_WORDS {
        return Err(ApiError::invalid(format!(
            "limit must be at most {MAX_LISTED}, and search at most {MAX_SEARCH_WORDS} words"
        )));
    }
    let config = request.text.as_deref().map_or_else(
        || parsed_revision(&state, state.revision(), &ctx.config_cache),
        parse_candidate,
    )?;
    let (facts, values) = (
        Facts::default(),
        request.values.iter().collect::<HashSet<_>>(),
    );
    let site = Site::new(config, &ctx.identity.router, &facts);
    let mut found = kind.list(&site);
    found.retain(|object| {
        (values.is_empty() || object.texts().any(|it| values.contains(it)))
            && words
                .iter()
                .all(|word| object.texts().any(|it| it.to_lowercase().contains(word)))
    });
    let row = |it: &objects::Object| Object {
        name: it.name.clone(),
        fields: it
            .fields
            .iter()
            .map(|(name, values)| ((*name).to_owned(), values.join(", ")))
            .collect(),
    };
    let fields = [&kind.key].into_iter().chain(kind.fields);
    Ok(ObjectsReply {
        revision: state.revision().0,
        objects: found
            .iter()
            .skip(request.skip as usize)
            .take(limit)
            .map(row)
            .collect(),
        total: found.len() as u64,
        noun: kind.noun.to_owned(),
        help: kind.help.to_owned(),
        fields: fields
            .map(|it| field_row(it, request.with_form.then_some(&site)))
            .collect(),
        ..ObjectsReply::default()
    })
}

fn field_row(field: &Field, site: Option<&Site<'_>>) -> ObjectField {
    ObjectField {
        name: field.name.to_owned(),
        label: field.label.to_owned(),
        help: field.help.to_owned(),
        control: field.control().to_owned(),
        choices: field.choices().into_iter().map(str::to_owned).collect(),
        required: field.is_required,
        writable: format!("{:?}", field.writable).to_lowercase(),
        rare: field.is_rare,
        listed: field.is_listed,
        default_value: site
            .map(|it| field.default_values(it).join(", "))
            .filter(|it| !it.is_empty()),
        suggestions: site.map_or_default(|it| {
            field
                .suggested_values(it)
                .into_iter()
                .take(MAX_LISTED)
                .collect()
        }),
    }
}
