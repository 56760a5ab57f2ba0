// Authorization policy, written in Cedar (https://docs.cedarpolicy.com).
//
//   principal   Principal::"TENANT/NAME", in Role::"producer" (approver, operator, auditor, executor)
//               and in Tenant::"TENANT"
//   action      Action::"commit"            send an effect without approval
//               Action::"request_approval"  submit an effect for a signed approval
//               Action::"preview" "observe" "reconcile" "resubmit" "settle" "correct" "acknowledge"
//   resource    Operation::"NAME"
//   context     target, task, version, max_cost {UNIT: …}, auth {source, strength},
//               payload: the fields that the operation exposes
//
// A request is denied unless a permit matches, and a forbid overrides every permit. On an
// evaluation error, a forbid denies and a permit is ignored, so test optional attributes with `has`.
// Each change is recorded in the log and applies to every effect that is not sent yet.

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
    action in [Action::"reconcile", Action::"resubmit", Action::"settle", Action::"correct", Action::"acknowledge", Action::"observe"],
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

// To require approval, permit request_approval and forbid commit for the effects that
// need it. This example requires approval for every effect of one operation:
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
// @reason("a person reviews every charge")
// forbid (
//     principal,
//     action == Action::"commit",
//     resource == Operation::"charge"
// );
//
// Approvers see the @reason. The next example requires approval above an amount:
//
// @id("large-costs-need-approval")
// forbid (
//     principal,
//     action == Action::"commit",
//     resource is Operation
// )
// when { context.max_cost has usd_cents && context.max_cost.usd_cents > 10000 };
