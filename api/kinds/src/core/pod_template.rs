//! PodTemplate.

use crate::kind::column;
use crate::path::Path;
use crate::validation::check;
use crate::warnings::Warnings;
use crate::{Kind, Strategy, pod, pod_template, selector, strategy};

/// PodTemplate.
pub static POD_TEMPLATE: Kind = Kind {
    kind: "PodTemplate",
    plural: "podtemplates",
    singular: "podtemplate",
    schema: "io.k8s.api.core.v1.PodTemplate",
    strategy: Strategy {
        default: pod_template::default,
        prepare_update: |new, old| strategy::bump_generation_by("template", new, old),
        validate: |object| {
            check(object, "template", |template, findings| {
                pod_template::validate(template.value, template.at, findings)
            })
        },
        warnings: |new, old| {
            let mut warnings = Warnings::default();
            if pod_template::is_news(new, old) {
                pod::warn_of_template(&new["template"], Path::root("template"), &mut warnings);
            }
            warnings.done()
        },
        ..strategy::SPEC_ONLY
    },
    columns: &[column("Containers"), column("Images"), column("Pod Labels")],
    cells: |object, _| {
        let [containers, images] = pod_template::container_cells(&object["template"]["spec"]);
        vec![containers, images, selector::format_labels(&object["template"]["metadata"]["labels"]).into()]
    },
    returns_deleted: true,
    ..Kind::BASE
};
