// Who may do what. The language is Cedar (https://docs.cedarpolicy.com).
//
//   principal   Principal::"TENANT/NAME", in Role::"producer" (approver, operator, auditor, executor)
//               and in Tenant::"TENANT"
//   action      Action::"commit"            an effect is sent without asking anybody
//               Action::"request_approval"  an effect waits for a signed approval
//               Action::"preview" "observe" "reconcile" "resubmit" "settle" "acknowledge"
//   resource    Operation::"NAME"
//   context     target, task, version, max_cost {UNIT: …}, auth {source, strength},
//               payload: the fields that the operation exposes
//
// What nothing permits is denied, and a forbid outweighs every permit. A forbid that
// cannot be evaluated forbids, a permit permits nothing: ask `has` for what may be absent.
// A change is a new version in the log: it holds for whatever is not sent yet.

@id("producers-commit")
permit (
    principal in Role::"producer",
    action == Action::"commit",
    resource is Operation
)
when { principal in Tenant::"main" };

@id("operators-oversee")
permit (
    principal in Role::"operator",
    action in [Action::"reconcile", Action::"resubmit", Action::"settle", Action::"acknowledge", Action::"observe"],
    resource is Operation
);

@id("auditors-observe")
permit (
    principal in Role::"auditor",
    action == Action::"observe",
    resource is Operation
);

// Without @shows, observe includes the whole payload.
@id("approvers-observe")
@shows("exposes")
permit (
    principal in Role::"approver",
    action == Action::"observe",
    resource is Operation
);

// To require approval, let producers ask for it, and forbid commit where it is
// needed: always for one operation,
//
// @id("producers-ask")
// permit (
//     principal in Role::"producer",
//     action in [Action::"request_approval", Action::"preview"],
//     resource is Operation
// )
// when { principal in Tenant::"main" };
//
// @id("charges-need-approval")
// @reason("a person looks at every charge")
// forbid (
//     principal,
//     action == Action::"commit",
//     resource == Operation::"charge"
// );
//
// or above an amount. Approvers are shown the @reason.
//
// @id("large-costs-need-approval")
// forbid (
//     principal,
//     action == Action::"commit",
//     resource is Operation
// )
// when { context.max_cost has usd_cents && context.max_cost.usd_cents > 10000 };
