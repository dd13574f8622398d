//! Overrides of a seed's plan: faults that are left out, other clients, a shorter run. They make a
//! failing world smaller.

use crate::common::fault::ScheduledFault;
use crate::workloads;

/// What differs from a seed's plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlanOverrides {
    /// Faults that are left out, by number.
    pub without: Vec<usize>,
    /// Clients of each workload, by row; `None` leaves them as drawn.
    pub clients: Option<Vec<(usize, u64)>>,
    /// When faults and workloads end, microseconds; `None` leaves it as drawn.
    pub length_us: Option<u64>,
    /// The script of a real world, by name; `None` leaves it as drawn.
    pub script: Option<String>,
}

impl PlanOverrides {
    /// Applies them to the parts of a plan.
    pub fn apply(
        &self,
        faults: &mut Vec<ScheduledFault>,
        workloads: &mut Vec<(usize, u64)>,
        end_us: &mut u64,
    ) {
        let mut number = 0;
        faults.retain(|_| {
            number += 1;
            !self.without.contains(&(number - 1))
        });
        if let Some(clients) = &self.clients {
            workloads.clone_from(clients);
        }
        if let Some(length_us) = self.length_us {
            *end_us = length_us;
            faults.retain(|fault| fault.at_us < length_us);
        }
    }

    /// The arguments of `sim` that give these overrides.
    pub fn arguments(&self) -> Vec<String> {
        let mut arguments = Vec::new();
        if !self.without.is_empty() {
            let numbers: Vec<String> = self.without.iter().map(usize::to_string).collect();
            arguments.extend(["--without".to_owned(), numbers.join(",")]);
        }
        if let Some(clients) = &self.clients {
            let named: Vec<String> =
                if clients.is_empty() { vec!["none".to_owned()] } else { Vec::new() };
            let each = clients.iter().map(|(row, n)| format!("{}={n}", workloads::ALL[*row].name));
            let named: Vec<String> = named.into_iter().chain(each).collect();
            arguments.extend(["--clients".to_owned(), named.join(",")]);
        }
        if let Some(length_us) = self.length_us {
            arguments.extend(["--length-us".to_owned(), length_us.to_string()]);
        }
        if let Some(script) = &self.script {
            arguments.extend(["--script".to_owned(), script.clone()]);
        }
        arguments
    }
}
