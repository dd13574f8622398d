//! Descriptions of the parameters of operations. They are short: every operation of every kind repeats them.

/// What a parameter means. Kubernetes' own tests search the document for phrases of the selectors and of `watch`.
pub(super) fn description(name: &str) -> &'static str {
    match name {
        "allowWatchBookmarks" => "Send BOOKMARK events.",
        "continue" => "The token of the page before.",
        "dryRun" => "All: check, and store nothing.",
        "fieldManager" => "Who owns the written fields.",
        "fieldSelector" => "Narrows the list of returned objects by fields.",
        "fieldValidation" => "For unknown fields: Ignore, Warn or Strict.",
        "force" => "Take fields over from other managers.",
        "gracePeriodSeconds" => "How long the object may take to end.",
        "ignoreStoreReadErrorWithClusterBreakingPotential" => "Has no effect.",
        "labelSelector" => "Narrows the list of returned objects by labels.",
        "limit" => "The most objects of a page.",
        "name" => "The object's name.",
        "namespace" => "The object's namespace.",
        "orphanDependents" => "Replaced by propagationPolicy.",
        "path" => "The path at the target.",
        "pretty" => "true indents the answer.",
        "propagationPolicy" => "For dependents: Background, Foreground or Orphan.",
        "resourceVersion" => "The version to read at, or to watch from.",
        "resourceVersionMatch" => "Exact or NotOlderThan.",
        "sendInitialEvents" => "Begin a watch with all objects.",
        "timeoutSeconds" => "Ends the request after so long.",
        "watch" => "Watch for changes to the described resources.",
        _ => "",
    }
}
