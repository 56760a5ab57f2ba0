package wire

import (
	"reflect"
	"slices"

	"github.com/effectd/effectd/events"
)

// A Verb identifies a type of request, such as "effect.submit". The verb is the last part of the
// request's NATS subject.
type Verb string

// These are the verbs of the ledger's API (specification section 6). [Verb.Spec] describes each.
const (
	ArchiveRun        Verb = "archive.run"
	ArchiveStatus     Verb = "archive.status"
	DenialsRead       Verb = "denial.list"
	EffectAcknowledge Verb = "effect.acknowledge"
	EffectAdmit       Verb = "effect.admit"
	EffectBegin       Verb = "effect.begin"
	EffectChanges     Verb = "effect.changes"
	EffectCorrect     Verb = "effect.correct"
	EffectFinish      Verb = "effect.finish"
	EffectGet         Verb = "effect.get"
	EffectHistory     Verb = "effect.history"
	EffectList        Verb = "effect.list"
	EffectPrepare     Verb = "effect.prepare"
	EffectReconcile   Verb = "effect.reconcile"
	EffectResponse    Verb = "effect.response"
	EffectSettle      Verb = "effect.settle"
	EffectSubmit      Verb = "effect.submit"
	EffectWithdraw    Verb = "effect.withdraw"
	LedgerConfirm     Verb = "ledger.confirm-clock"
	LedgerPause       Verb = "ledger.pause"
	LedgerAttention   Verb = "ledger.attention"
	EffectRetry       Verb = "effect.retry"
	EffectDismiss     Verb = "effect.dismiss"
	DenialDismiss     Verb = "denial.dismiss"
	LedgerReport      Verb = "ledger.report"
	LedgerResume      Verb = "ledger.resume"
	LedgerStatus      Verb = "ledger.status"
	LedgerUpgrade     Verb = "ledger.upgrade"
	LedgerUsage       Verb = "ledger.usage"
	LogRead           Verb = "log.read"
	OperationList     Verb = "operation.list"
	PayloadShred      Verb = "payload.shred"
	PermitApprove     Verb = "permit.approve"
	PermitDeny        Verb = "permit.deny"
	PermitPending     Verb = "permit.pending"
	PermitRevoke      Verb = "permit.revoke"
	ProofConsistency  Verb = "proof.consistency"
	ProofInclusion    Verb = "proof.inclusion"
	RunCancel         Verb = "run.cancel"
	RunFinish         Verb = "run.finish"
	RunGet            Verb = "run.get"
	TaskAmend         Verb = "task.amend"
	TaskCloseVerb     Verb = "task.close"
	TaskGet           Verb = "task.get"
	TaskList          Verb = "task.list"
	TaskOpen          Verb = "task.open"
)

// ExecutorAuthority is the name of the request that executors send on an [AuthoritySubject]. It is
// not in [Verbs], because it has no per-user API subject.
const ExecutorAuthority Verb = "executor.authority"

// verbTable defines every verb. The NATS permissions and endpoints, the HTTP routes, the schemas
// and the table in docs/reference/protocol.md are derived from it.
var verbTable = []VerbSpec{
	define[TaskOpenRequest, Task](TaskOpen, "task", byProducer|byOperator,
		"Open a root task or a child task, and set its budgets."),
	define[TaskAmendRequest, Task](TaskAmend, "task", byProducer|byOperator,
		"Change the budgets, limits, holders or expiry of an open task."),
	define[TaskCloseRequest, Task](TaskCloseVerb, "task", byProducer|byOperator,
		"Close a task and its descendants, which revokes their authority."),
	define[TaskGetRequest, Task](TaskGet, "task", byProducer|byOperator|byAuditor,
		"Show a task and its remaining budgets."),
	define[PrepareRequest, Effect](EffectPrepare, "effect", byProducer,
		"Create an effect and bind it to the exact contents of the request, but do not admit it yet.").requiring("causal_id", "run_id"),
	define[AdmitRequest, Effect](EffectAdmit, "effect", byProducer,
		"Admit a prepared effect: consume its permit and reserve its budget."),
	define[SubmitRequest, Effect](EffectSubmit, "effect", byProducer,
		"Prepare and admit an effect, and optionally wait for its admission or outcome.").requiring("causal_id", "run_id"),
	define[GetRequest, Effect](EffectGet, "effect", byProducer|byApprover|byOperator|byAuditor,
		"Show an effect."),
	define[ListRequest, List[Effect]](EffectList, "effect.list", byProducer|byApprover|byOperator|byAuditor,
		"List effects, newest first."),
	define[ChangesRequest, Changes](EffectChanges, "effect.changes", byProducer,
		"List your changed effects and denied requests after a cursor, or wait for one."),
	define[EffectReasonRequest, Effect](EffectWithdraw, "effect", byProducer,
		"Withdraw your own effect before it is sent."),
	define[PendingRequest, PendingList](PermitPending, "permit.pending", byApprover,
		"List the effects that are waiting for approval, along with the statement to sign for each one."),
	define[ApprovalRequest, Effect](PermitApprove, "effect", byApprover,
		"Submit a signed approval to issue a permit for an effect.").batched(),
	define[ApprovalRequest, Effect](PermitDeny, "effect", byApprover,
		"Submit a signed denial to refuse an effect.").batched(),
	define[RevokeRequest, Effect](PermitRevoke, "effect", byOperator,
		"Close any user's step permanently, cancel its effect if that is not sent yet, and reserve its business key."),
	define[ReconcileRequest, Effect](EffectReconcile, "effect", byOperator,
		"Contact the service to determine the outcome of an unknown effect."),
	define[SettleRequest, Effect](EffectSettle, "effect", byOperator,
		"Record the outcome of an unknown effect, with evidence."),
	define[EffectReasonRequest, Effect](EffectAcknowledge, "effect", byOperator,
		"Accept the risk of an unknown outcome, or close an effect's contradictions and warnings. The outcome and cost stay as they are."),
	define[RunRequest, Run](RunCancel, "run", byProducer,
		"Cancel a run, so that no more of its effects are admitted."),
	define[RunRequest, Run](RunFinish, "run", byProducer,
		"Record the final outcome of a run.").requiring("outcome"),
	define[RunRequest, Run](RunGet, "run", byProducer|byOperator|byAuditor,
		"Show a run."),
	define[OperationListRequest, List[Operation]](OperationList, "operation.list", byAnyone,
		"List the registered contracts."),
	define[EmptyRequest, Status](LedgerStatus, "ledger.status", byAnyone,
		"Show the status of the ledger."),
	define[HistoryRequest, History](EffectHistory, "effect.history", byProducer|byApprover|byOperator|byAuditor,
		"Show the events of an effect."),
	define[EmptyRequest, ClockReply](LedgerConfirm, "ledger.confirm-clock", byOperator,
		"Confirm that the wall clock is correct after it has jumped."),
	define[DenialListRequest, List[Denial]](DenialsRead, "denial.list", byOperator|byAuditor,
		"List the tenant's denied requests, newest first."),
	define[TaskListRequest, List[Task]](TaskList, "task.list", byProducer|byOperator|byAuditor,
		"List tasks, sorted by ID."),
	define[EffectReasonRequest, Effect](PayloadShred, "effect", byOperator,
		"Erase an effect's kept responses and, if the effect is finished, its protected payload."),
	define[InclusionRequest, Inclusion](ProofInclusion, "proof.inclusion", byProducer|byApprover|byOperator|byAuditor,
		"Prove that the events of an effect are in the log."),
	define[ConsistencyRequest, Consistency](ProofConsistency, "proof.consistency", byOperator|byAuditor,
		"Prove that the latest signed head is an append-only extension of an earlier one."),
	define[EmptyRequest, UsageReply](LedgerUsage, "ledger.usage", byOperator|byAuditor,
		"Show which records the ledger retains, who owns them and how long they are kept."),
	define[EmptyRequest, UpgradeReply](LedgerUpgrade, "ledger.upgrade", byOperator,
		"Switch the log to the newest format, which earlier versions cannot read."),
	define[ResponseRequest, Response](EffectResponse, "effect.response", byProducer|byOperator,
		"Show the service's response to an effect, if the response was stored."),
	define[PauseRequest, PauseReply](LedgerPause, "pauses", byOperator,
		"Stop accepting new requests and sending effects. The pause applies to the whole tenant, or to a single operation, task or principal.").requiring("reason"),
	define[PauseRequest, PauseReply](LedgerResume, "pauses", byOperator,
		"Lift the pause that was set for the given tenant, operation, task or principal. Resuming an operation also ends its hold."),
	define[ReportRequest, Report](LedgerReport, "ledger.report", byOperator|byAuditor,
		"Report the total amounts spent and reserved, grouped by day, month, task, operation or principal."),
	define[ArchiveRunRequest, Archive](ArchiveRun, "archive", byOperator,
		"Move old entries from the stream to the archive."),
	define[EmptyRequest, Archive](ArchiveStatus, "archive", byOperator|byAuditor,
		"Show the status of the archive. If archiving has stalled, the status includes the reason."),
	define[CorrectRequest, Effect](EffectCorrect, "effect", byOperator,
		"Correct the cost of a settled effect with a signed statement, and optionally release its business key."),
	define[LogReadRequest, LogPage](LogRead, "log.read", byAuditor,
		"Read entries exactly as they are stored, including archived ones.").exposingLog(),
	define[AttentionRequest, Attention](LedgerAttention, "ledger.attention", byOperator|byAuditor,
		"Show the work that is neither done, underway nor decided, grouped by cause and operation, or list the holds."),
	define[RetryRequest, Effect](EffectRetry, "effect", byOperator,
		"Make the next attempt of a step that can be retried, or admit a submitted effect, without its producer."),
	define[DismissRequest, Effect](EffectDismiss, "effect", byOperator,
		"Stop reporting an effect that needs attention. Its step can still be continued."),
	define[DenialDismissRequest, DenialDismissReply](DenialDismiss, "denial.dismiss", byOperator,
		"Stop reporting the denied queued requests of an item that needs attention."),
	define[BeginRequest, Effect](EffectBegin, "effect", byProducer,
		"Prepare, admit and claim an effect that its producer performs."),
	define[FinishRequest, Effect](EffectFinish, "effect", byProducer,
		"Report the result of an effect that its producer has performed, or that it is still running."),
}

// A VerbSpec describes a verb's request, its replies and the roles that may call it.
type VerbSpec struct {
	Verb    Verb
	Summary string
	Request reflect.Type
	// Required lists the members that this verb requires, although its request type, which other
	// verbs share, declares them as optional.
	Required []string
	// Replies lists the success replies. A second one answers a batch.
	Replies []ReplySpec
	// ExposesLog marks a verb that returns the entries of all tenants. Only users with access to the
	// log may call it, and only on NATS.
	ExposesLog bool

	roles roleSet
}

// A ReplySpec describes a reply, whose schema is named "reply." followed by Name.
type ReplySpec struct {
	Name string
	Type reflect.Type
}

type roleSet uint8

const (
	byProducer roleSet = 1 << iota
	byApprover
	byOperator
	byAuditor
	byExecutor
	byAnyone = byProducer | byApprover | byOperator | byAuditor | byExecutor
)

var roleSets = map[events.Role]roleSet{events.RoleProducer: byProducer, events.RoleApprover: byApprover,
	events.RoleOperator: byOperator, events.RoleAuditor: byAuditor, events.RoleExecutor: byExecutor}

func define[Request, Reply any](v Verb, replyName string, roles roleSet, summary string) VerbSpec {
	return VerbSpec{Verb: v, Summary: summary, Request: reflect.TypeFor[Request](),
		Replies: []ReplySpec{{replyName, reflect.TypeFor[Reply]()}}, roles: roles}
}

func (s VerbSpec) requiring(members ...string) VerbSpec {
	s.Required = members
	return s
}

func (s VerbSpec) batched() VerbSpec {
	s.Replies = append(s.Replies, ReplySpec{"permit.decisions", reflect.TypeFor[Decisions]()})
	return s
}

func (s VerbSpec) exposingLog() VerbSpec {
	s.ExposesLog = true
	return s
}

// Allows reports whether a role may call the verb. The ledger still authorizes each request.
func (s VerbSpec) Allows(role events.Role) bool { return s.roles&roleSets[role] != 0 }

// Spec returns the description of a verb, whose slices must not be modified. For a verb that is not
// in [Verbs], it returns the zero value, which allows no role.
func (v Verb) Spec() VerbSpec {
	if i := slices.IndexFunc(verbTable, func(s VerbSpec) bool { return s.Verb == v }); i >= 0 {
		return verbTable[i]
	}
	return VerbSpec{}
}

// Verbs lists every verb.
func Verbs() []Verb {
	all := make([]Verb, len(verbTable))
	for i, s := range verbTable {
		all[i] = s.Verb
	}
	return all
}
