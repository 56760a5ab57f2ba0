package schema

import (
	"maps"
	"reflect"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// requestTypes maps each verb to its request type.
var requestTypes = map[wire.Verb]reflect.Type{
	wire.TaskOpen:          reflect.TypeFor[wire.TaskOpenRequest](),
	wire.TaskAmend:         reflect.TypeFor[wire.TaskAmendRequest](),
	wire.TaskCloseVerb:     reflect.TypeFor[wire.TaskCloseRequest](),
	wire.TaskGet:           reflect.TypeFor[wire.TaskGetRequest](),
	wire.TaskList:          reflect.TypeFor[wire.TaskListRequest](),
	wire.EffectPrepare:     reflect.TypeFor[wire.PrepareRequest](),
	wire.EffectAdmit:       reflect.TypeFor[wire.AdmitRequest](),
	wire.EffectSubmit:      reflect.TypeFor[wire.SubmitRequest](),
	wire.EffectGet:         reflect.TypeFor[wire.GetRequest](),
	wire.EffectList:        reflect.TypeFor[wire.ListRequest](),
	wire.EffectWithdraw:    reflect.TypeFor[wire.EffectReasonRequest](),
	wire.PermitPending:     reflect.TypeFor[wire.PendingRequest](),
	wire.PermitApprove:     reflect.TypeFor[wire.ApprovalRequest](),
	wire.PermitDeny:        reflect.TypeFor[wire.ApprovalRequest](),
	wire.PermitRevoke:      reflect.TypeFor[wire.EffectReasonRequest](),
	wire.EffectReconcile:   reflect.TypeFor[wire.ReconcileRequest](),
	wire.EffectSettle:      reflect.TypeFor[wire.SettleRequest](),
	wire.EffectCorrect:     reflect.TypeFor[wire.CorrectRequest](),
	wire.EffectAcknowledge: reflect.TypeFor[wire.EffectReasonRequest](),
	wire.LedgerPause:       reflect.TypeFor[wire.PauseRequest](),
	wire.LedgerResume:      reflect.TypeFor[wire.PauseRequest](),
	wire.RunCancel:         reflect.TypeFor[wire.RunRequest](),
	wire.RunFinish:         reflect.TypeFor[wire.RunRequest](),
	wire.RunGet:            reflect.TypeFor[wire.RunRequest](),
	wire.EffectHistory:     reflect.TypeFor[wire.HistoryRequest](),
	wire.EffectResponse:    reflect.TypeFor[wire.ResponseRequest](),
	wire.LedgerConfirm:     reflect.TypeFor[wire.EmptyRequest](),
	wire.OperationList:     reflect.TypeFor[wire.OperationListRequest](),
	wire.DenialsRead:       reflect.TypeFor[wire.DenialListRequest](),
	wire.LedgerStatus:      reflect.TypeFor[wire.EmptyRequest](),
	wire.LedgerReport:      reflect.TypeFor[wire.ReportRequest](),
	wire.LedgerUsage:       reflect.TypeFor[wire.EmptyRequest](),
	wire.LedgerUpgrade:     reflect.TypeFor[wire.EmptyRequest](),
	wire.ArchiveRun:        reflect.TypeFor[wire.ArchiveRunRequest](),
	wire.ArchiveStatus:     reflect.TypeFor[wire.EmptyRequest](),
	wire.PayloadShred:      reflect.TypeFor[wire.EffectReasonRequest](),
	wire.ProofInclusion:    reflect.TypeFor[wire.InclusionRequest](),
	wire.ProofConsistency:  reflect.TypeFor[wire.ConsistencyRequest](),
}

// requiredFieldsByVerb lists the additional fields that a verb requires. The Go request type
// declares these fields as optional, because it is shared with verbs that do not require them.
var requiredFieldsByVerb = map[wire.Verb][]string{
	wire.EffectPrepare: {"causal_id", "run_id"},
	wire.EffectSubmit:  {"causal_id", "run_id"},
	wire.LedgerPause:   {"reason"},
	wire.RunFinish:     {"outcome"},
}

var replyTypes = map[string]reflect.Type{
	"effect":               reflect.TypeFor[wire.Effect](),
	"effect.list":          reflect.TypeFor[wire.List[wire.Effect]](),
	"error":                reflect.TypeFor[wire.ErrorReply](),
	"denial.list":          reflect.TypeFor[wire.List[wire.Denial]](),
	"ledger.status":        reflect.TypeFor[wire.Status](),
	"ledger.usage":         reflect.TypeFor[wire.UsageReply](),
	"ledger.confirm-clock": reflect.TypeFor[wire.ClockReply](),
	"ledger.upgrade":       reflect.TypeFor[wire.UpgradeReply](),
	"ledger.report":        reflect.TypeFor[wire.Report](),
	"pauses":               reflect.TypeFor[wire.PauseReply](),
	"archive":              reflect.TypeFor[wire.Archive](),
	"effect.history":       reflect.TypeFor[wire.History](),
	"effect.response":      reflect.TypeFor[wire.Response](),
	"operation.list":       reflect.TypeFor[wire.List[wire.Operation]](),
	"permit.decisions":     reflect.TypeFor[wire.Decisions](),
	"permit.pending":       reflect.TypeFor[wire.PendingList](),
	"run":                  reflect.TypeFor[wire.Run](),
	"task":                 reflect.TypeFor[wire.Task](),
	"executor":             reflect.TypeFor[wire.ExecReply](),
	"executor.authority":   reflect.TypeFor[wire.Authority](),
	"task.list":            reflect.TypeFor[wire.List[wire.Task]](),
	"replay":               reflect.TypeFor[wire.Replay](),
	"replay.policy":        reflect.TypeFor[wire.Retrial](),
	"diff":                 reflect.TypeFor[wire.Difference](),
	"proof.inclusion":      reflect.TypeFor[wire.Inclusion](),
	"proof.consistency":    reflect.TypeFor[wire.Consistency](),
	"passport":             reflect.TypeFor[wire.Passport](),
}

// replyNameByVerb maps each verb to the name of its success reply.
var replyNameByVerb = map[wire.Verb]string{
	wire.TaskOpen: "task", wire.TaskAmend: "task", wire.TaskCloseVerb: "task", wire.TaskGet: "task", wire.TaskList: "task.list",
	wire.EffectPrepare: "effect", wire.EffectAdmit: "effect", wire.EffectSubmit: "effect", wire.EffectGet: "effect",
	wire.EffectList: "effect.list", wire.EffectHistory: "effect.history", wire.EffectWithdraw: "effect",
	wire.PermitPending: "permit.pending", wire.PermitApprove: "effect", wire.PermitDeny: "effect", wire.PermitRevoke: "effect",
	wire.EffectReconcile: "effect", wire.EffectSettle: "effect", wire.EffectAcknowledge: "effect", wire.EffectCorrect: "effect",
	wire.LedgerPause: "pauses", wire.LedgerResume: "pauses", wire.LedgerReport: "ledger.report",
	wire.ArchiveRun: "archive", wire.ArchiveStatus: "archive",
	wire.RunCancel: "run", wire.RunFinish: "run", wire.RunGet: "run",
	wire.OperationList: "operation.list", wire.LedgerStatus: "ledger.status", wire.LedgerUsage: "ledger.usage", wire.LedgerConfirm: "ledger.confirm-clock", wire.LedgerUpgrade: "ledger.upgrade", wire.DenialsRead: "denial.list",
	wire.EffectResponse: "effect.response",
	wire.PayloadShred:   "effect", wire.ProofInclusion: "proof.inclusion", wire.ProofConsistency: "proof.consistency",
}

// batchReplyNameByVerb maps the verbs that accept a batch of effects to the name of their batch
// reply.
var batchReplyNameByVerb = map[wire.Verb]string{wire.PermitApprove: "permit.decisions", wire.PermitDeny: "permit.decisions"}

// ReplyOf returns the schema name of a verb's success reply. Refusals use "reply.error".
func ReplyOf(v wire.Verb) string { return "reply." + replyNameByVerb[v] }

// RepliesOf returns the schema names of all success replies of a verb.
func RepliesOf(v wire.Verb) []string {
	if several := batchReplyNameByVerb[v]; several != "" {
		return []string{ReplyOf(v), "reply." + several}
	}
	return []string{ReplyOf(v)}
}

// verbSummaries describes each verb in one sentence.
var verbSummaries = map[wire.Verb]string{
	wire.TaskOpen:          "Open a root task or a child task, and set its budgets.",
	wire.TaskAmend:         "Change the budgets, limits, holders or expiry of an open task.",
	wire.TaskCloseVerb:     "Close a task and its descendants, which revokes their authority.",
	wire.TaskGet:           "Show a task and its remaining budgets.",
	wire.TaskList:          "List tasks, sorted by ID.",
	wire.EffectPrepare:     "Create an effect and bind it to the exact contents of the request, but do not admit it yet.",
	wire.EffectAdmit:       "Admit a prepared effect: consume its permit and reserve its budget.",
	wire.EffectSubmit:      "Prepare and admit an effect, and optionally wait for its admission or outcome.",
	wire.EffectGet:         "Show an effect.",
	wire.EffectList:        "List effects, newest first.",
	wire.EffectHistory:     "Show the events of an effect.",
	wire.EffectResponse:    "Show the service's response to an effect, if the response was stored.",
	wire.EffectWithdraw:    "Withdraw your own effect before it is sent.",
	wire.PermitPending:     "List the effects that are waiting for approval, along with the statement to sign for each one.",
	wire.PermitApprove:     "Submit a signed approval to issue a permit for an effect.",
	wire.PermitDeny:        "Submit a signed denial to refuse an effect.",
	wire.PermitRevoke:      "Revoke an effect before it is sent, regardless of which user requested it.",
	wire.EffectReconcile:   "Contact the service to determine the outcome of an unknown effect.",
	wire.EffectSettle:      "Record the outcome of an unknown effect, with evidence.",
	wire.EffectAcknowledge: "Accept the risk of an unknown outcome, or close an effect's contradictions and warnings. The outcome and cost stay as they are.",
	wire.EffectCorrect:     "Correct the cost of a settled effect with a signed statement, and optionally release its business key.",
	wire.LedgerPause: "Stop accepting new requests and sending effects. The pause applies to the whole tenant, or to a " +
		"single operation, task or principal.",
	wire.LedgerResume:     "Lift the pause that was set for the given tenant, operation, task or principal.",
	wire.LedgerReport:     "Report the total amounts spent and reserved, grouped by day, month, task, operation or principal.",
	wire.RunCancel:        "Cancel a run, so that no more of its effects are admitted.",
	wire.RunFinish:        "Record the final outcome of a run.",
	wire.RunGet:           "Show a run.",
	wire.OperationList:    "List the registered contracts.",
	wire.LedgerStatus:     "Show the status of the ledger.",
	wire.LedgerUsage:      "Show which records the ledger retains, who owns them and how long they are kept.",
	wire.LedgerConfirm:    "Confirm that the wall clock is correct after it has jumped.",
	wire.LedgerUpgrade:    "Switch the log to the newest format, which earlier versions cannot read.",
	wire.ArchiveRun:       "Move old entries from the stream to the archive.",
	wire.ArchiveStatus:    "Show the status of the archive. If archiving has stalled, the status includes the reason.",
	wire.DenialsRead:      "List the tenant's denied requests, newest first.",
	wire.PayloadShred:     "Erase the protected payload of a finished effect by overwriting it.",
	wire.ProofInclusion:   "Prove that the events of an effect are in the log.",
	wire.ProofConsistency: "Prove that the current log is an append-only extension of the log at an earlier signed head.",
}

// All returns every schema by name, in canonical form. The names are "entry", "event.<type>"
// (including the envelope), "request.<verb>", "reply.<name>" and "denial". Executors use
// "request.executor" and "reply.executor".
func All() map[string]events.Raw {
	out := map[string]events.Raw{}
	for name, s := range schemaObjects() {
		s["$schema"] = "https://json-schema.org/draft/2020-12/schema"
		s["$id"] = "urn:effectd:" + name + ":v1"
		out[name] = events.CanonicalOf(s)
	}
	return out
}

// schemaObjects returns the schemas of [All] without their $schema and $id members.
func schemaObjects() map[string]object {
	out := map[string]object{}
	add := func(name string, s object) { out[name] = maps.Clone(s) }
	var oneOf []object
	for _, d := range events.Types() {
		oneOf = append(oneOf, eventSchema(d))
		add("event."+string(d.Type()), eventSchema(d))
	}
	entry := generateStrictSchema(reflect.TypeFor[events.Entry]())
	entry["properties"].(object)["events"] = object{"type": "array", "minItems": 1, "items": object{"oneOf": oneOf}}
	add("entry", entry)
	for verb, t := range requestTypes {
		s := generateStrictSchema(t)
		s["required"] = append(s["required"].([]string), requiredFieldsByVerb[verb]...)
		add("request."+string(verb), s)
	}
	add("request.executor", generateStrictSchema(reflect.TypeFor[wire.ExecRequest]()))
	add("request.executor.authority", generateStrictSchema(reflect.TypeFor[wire.AuthorityRequest]()))
	add("denial", generateStrictSchema(reflect.TypeFor[wire.Denial]()))
	for name, t := range replyTypes {
		add("reply."+name, generateSchema(t))
	}
	return out
}

func eventSchema(d events.Data) object {
	s := generateStrictSchema(reflect.TypeFor[events.Event]())
	properties := s["properties"].(object)
	properties["type"] = object{"const": d.Type()}
	properties["data"] = generateStrictSchema(reflect.TypeOf(d))
	return s
}
