//! Descriptions of the parameters of operations. They are short: every operation of every kind
//! repeats them.

/// What a parameter means. Kubernetes' own tests search the document for phrases of the selectors
/// and of `watch`.
pub(super) fn description(name: &str) -> &'static str {
    match name {
        "allowWatchBookmarks" => "Send BOOKMARK events.",
        "continue" => "The token from the previous page.",
        "dryRun" => "All: check, and store nothing.",
        "fieldManager" => "Who owns the written fields.",
        "fieldSelector" => "Narrows the list of returned objects by fields.",
        "fieldValidation" => "For unknown fields: Ignore, Warn or Strict.",
        "force" => "Take fields over from other managers.",
        "gracePeriodSeconds" => "Seconds that the object gets to terminate.",
        "ignoreStoreReadErrorWithClusterBreakingPotential" => "Has no effect.",
        "labelSelector" => "Narrows the list of returned objects by labels.",
        "limit" => "The largest number of objects in a page.",
        "name" => "The object's name.",
        "namespace" => "The object's namespace.",
        "orphanDependents" => "Replaced by propagationPolicy.",
        "path" => "The path at the target.",
        "pretty" => "true indents the answer.",
        "propagationPolicy" => "For dependents: Background, Foreground or Orphan.",
        "resourceVersion" => "The version to read at, or to watch from.",
        "resourceVersionMatch" => "Exact or NotOlderThan.",
        "sendInitialEvents" => "Begin a watch with all objects.",
        "timeoutSeconds" => "Seconds after which the request ends.",
        "watch" => "Watch for changes to the described resources.",
        _ => "",
    }
}
