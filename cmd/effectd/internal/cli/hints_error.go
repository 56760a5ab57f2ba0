package cli

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/hint"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/wire"
)

// adviceByCode maps each error code to the next step that is suggested to the user by default.
var adviceByCode = map[wire.Code]HintTemplate{
	wire.InvalidRequest: "check the arguments: effectd COMMAND --help",
	wire.InvalidPayload: "check that the payload is valid JSON; in a shell, enclose it in single quotes, or pass it " +
		"in a file as @FILE",
	wire.InputSchemaViolation: "fix the payload to match the input schema in the operation file",
	wire.PreconditionRequired: "read the current state of the resource, and pass it with --precondition JSON",
	wire.PreconditionUnsupported: "retry without --precondition; to see which operations support preconditions, run: effectd " +
		"operation list",
	wire.ApprovalInvalid: "the signature must cover the exact approval statement provided by the ledger; run effectd pending, " +
		"then effectd approve EFFECT",
	wire.PolicyDenied: "review the policy with effectd policy show; to test a change to the policy, run: effectd policy test FILE",
	wire.EffectContextMismatch: "use the same user, kind of credential (key or token), run, step, service, session, process, " +
		"host and subject that were used to prepare the effect",
	wire.Forbidden: "use --as NAME to select a user whose role allows this command; to list the users, run: " +
		"effectd user list",
	wire.SelfApproval: "ask another approver to approve or deny the effect",
	wire.UnknownEffect: "list the effects that you are allowed to see: effectd list; a request that is still in the queue has no effect yet, " +
		"but can be sent later, and effectd denials lists the denials that were kept",
	wire.UnknownTask: "if the task exists, ask an operator to make you one of its holders; otherwise, an operator can " +
		"open it: effectd task open TASK --holder TENANT/NAME",
	wire.UnknownOperation: "list the operations with effectd operation list; to load a file that was added to " +
		"operations/, run: effectd policy apply",
	wire.UnknownRun: "check the run's name; a run is created by its first effect, and other producers cannot see it; " +
		"to see your own effects and their runs, run: effectd list",
	wire.BindingMismatch: "this step was already used for a different request; to see that request, run effectd get --run-id RUN --step " +
		"STEP; to repeat the step, submit the original request unchanged; a different action needs its own --step",
	wire.PermitRequired:    "the effect needs approval first; an approver can run effectd pending, then effectd approve EFFECT",
	wire.TooLate:           "wait for the effect's outcome: effectd get EFFECT --wait terminal",
	wire.IllegalTransition: "check the effect's current state: effectd history EFFECT",
	wire.RunUnresolved:     "find the effects that are not settled: effectd list",
	wire.RunFinished: "start another run only if you have new work; before you do, check the outcomes of this run's " +
		"effects: effectd run get RUN",
	wire.OutcomeMismatch: "the run's outcome must be consistent with the outcomes of its effects; to see those outcomes, " +
		"run: effectd run get RUN",
	wire.TaskExists:        "if you meant to repeat the original request, use the same arguments; to inspect the existing task, run: effectd task get TASK",
	wire.DuplicateEffect:   "another effect held the same business key; check the outcome of that effect: effectd list",
	wire.AttemptInProgress: "wait for the current attempt to finish: effectd get EFFECT",
	wire.Expired: "first run effectd list to check whether the effect was already submitted; if the task has " +
		"expired, an operator can open another task for new work",
	wire.TaskClosed: "first run effectd list to check the outcomes of the task's effects; if you have new work, an operator can open " +
		"another task",
	wire.Revoked: "see what happened to the effect: effectd history EFFECT",
	wire.RunCancelled: "start another run only if you have new work; before you do, check the outcomes of this run's " +
		"effects: effectd run get RUN",
	wire.OperationRetired: "list the available operations: effectd operation list",
	wire.RecordTooLarge:   "reduce the payload's size, for example by referring to a file instead of including its content",
	wire.BudgetExceeded: "check the remaining budget with effectd task get OWN; an operator can raise the budget: effectd task " +
		"amend TASK --budget UNIT=N",
	wire.LimitExceeded: "to see when the limit resets, run effectd task get TASK; an operator can raise the limit: effectd task " +
		"amend TASK --limit UNIT=N/WINDOW",
	wire.RevisionMismatch: "review the task's current terms with effectd task get TASK, then run this command again",
	wire.ExposureExceeded: "resolve the task's outstanding effects first: effectd list --state unknown; an operator can raise the cap: " +
		"effectd task amend TASK --exposure UNIT=N",
	wire.CostUnbounded: "the operation's cost expression does not evaluate to a valid amount for this payload; fix the " +
		"expression or the payload",
	wire.ConditionUnmet: "nothing was sent for this request; check the payload, and look up each effect ID in it with effectd get; a " +
		"corrected request can use the same --step",
	wire.CapacityExhausted: "to find out which limit was reached, run effectd ledger status, then effectd ledger usage",
	wire.QuotaExceeded:     "wait for some of this user's open requests or effects to finish; an operator can see what fills a quota of effects: effectd attention",
	wire.CommitUnknown:     "retry the same command with the same --run-id and --step; retrying never causes the effect to happen twice",
	wire.LedgerUnavailable: "run effectd doctor to check whether the node is running; to start the node, run: effectd serve",
	wire.LedgerUntrusted: "the node will not write to the log or send effects until the ledger is trusted again; to find " +
		"the cause and how to fix it, run: effectd doctor",
	wire.ClockUntrusted: "check the system clock, then run effectd ledger confirm-clock",
	wire.Paused: "repeat the command after the pause; a resume sends the waiting effects as they are, so correct a wrong one before that, " +
		"with --replace; " + QueuedRequestHint + "; to see what is paused, run: effectd ledger status",
	wire.NotDispatching: "to find out why effects are not being sent, run: effectd ledger status",
	wire.NoResponse: "a response is stored only if the effect did not succeed or the operation sets \"return_response\"; " +
		"it is deleted after the \"response_keep\" period; to see the recorded evidence, run: effectd get EFFECT",
	wire.WaitTimeout: "the effect is still in progress; to keep waiting, run: effectd get EFFECT --wait terminal",

	wire.Unauthenticated:  "use a valid token; the ledger's owner can create one with effectd user token NAME",
	wire.TokenInvalidated: "retry the same command with a valid token; retrying never causes the effect to happen twice",
	wire.UnknownVerb:      "check the URL, and upgrade the node if it is older than this program",
	wire.MethodNotAllowed: "check whether a proxy is changing the request's HTTP method",
	wire.RequestTimeout:   "check the network connection, then retry the same command",

	wire.IdempotencyWindowExpired: "check the service's records, then record the proven outcome: effectd settle EFFECT --outcome OUTCOME --source TEXT --reference TEXT",
	wire.ReconciliationUnsupported: "record the proven outcome with effectd settle EFFECT --outcome OUTCOME --source TEXT --reference TEXT, or accept the risk with effectd " +
		"acknowledge EFFECT",
}

// EffectStateCodes is the set of error codes that report the state of an effect, such as its expiry,
// rather than a fault in the request. The next step is then the ledger's advice for the effect.
var EffectStateCodes = map[wire.Code]bool{
	wire.Expired: true, wire.TaskClosed: true, wire.Revoked: true, wire.RunCancelled: true, wire.RunFinished: true, wire.OperationRetired: true,
	wire.DuplicateEffect: true, wire.TooLate: true, wire.ConditionUnmet: true,
}

// remoteAdviceByCode replaces the advice to run `doctor` or `serve`, which need the data directory,
// for a user who has only the ledger's address.
var remoteAdviceByCode = map[wire.Code]string{
	wire.LedgerUnavailable: "check the address, and retry; if the error persists, ask the ledger's owner whether its servers and nodes are running",
	wire.LedgerUntrusted:   "tell the ledger's owner; nothing is written or sent until the ledger is trusted again",
}

// adviceForRefusal returns the next step for a refusal. If the refusal includes an effect, the
// advice is tailored to that effect.
func (p Placeholders) adviceForRefusal(e *Env, refusal *wire.Error) string {
	x := refusal.Effect
	switch {
	case refusal.Mismatch != nil:
		return e.adviceForMismatch(refusal.Mismatch)
	case refusal.Code == wire.BindingMismatch && refusal.Field == "replaces":
		return p.Expand("keep the run and step of the original request; to see this step's latest attempt, run: effectd get --run-id RUN --step STEP")
	case refusal.DueTo == wire.CauseGap:
		return "check the service's records before you request the action again, and never use a new step for it; " +
			"to see what the log may lack, run: effectd ledger status"
	case refusal.Code == wire.UnknownRun && p.createsEffect():
		return p.adviceForForeignRun()
	case refusal.Limit != nil:
		return e.adviceForLimit(refusal.Limit, x)
	case refusal.Code == wire.BudgetExceeded && strings.HasPrefix(refusal.Field, "max_cost."):
		return "raise or omit --max-cost"
	case x == nil:
		return p.Expand(adviceByCode[refusal.Code])
	}
	if IsStoredRefusal(refusal) && x.Advice != "" {
		first := *x // the node's message already says whether this is a repeat
		first.Repeat, x = false, &first
	}
	switch code := refusal.Code; {
	case code == wire.WaitTimeout && x.Permit != nil && x.Permit.State == wire.PermitPendingState:
		return p.Expand(adviceByCode[wire.PermitRequired])
	case code == wire.EffectContextMismatch && x.State == wire.StateRefused:
		return e.EffectHint(x) + "\n  → to admit an effect, " + p.Expand(adviceByCode[code])
	case EffectStateCodes[code], IsStoredRefusal(refusal):
		return e.EffectHint(x)
	}
	return p.Expand(adviceByCode[refusal.Code])
}

// createsEffect reports whether the command names a run for a new effect. That run need not exist, so
// `unknown_run` then means that it belongs to another user.
func (p Placeholders) createsEffect() bool {
	return p["COMMAND"] == "submit" || p["COMMAND"] == "prepare"
}

// adviceForForeignRun does not name the run's owner, whom the caller may not know.
func (p Placeholders) adviceForForeignRun() string {
	_, principal, _ := strings.Cut(p["TENANT/NAME"], "/")
	return "if another service may have requested the same action, ask an operator to check that first, because a new run would repeat it; " +
		"for different work, use a run of your own, such as --run-id " + cmp.Or(principal, "SERVICE") + "-" + cmp.Or(p["RUN"], "RUN")
}

// budgetFlags returns the flags that let a new task cover the work that was refused with `unknown_task`.
func (p Placeholders) budgetFlags(err error) string {
	var work interface{ BudgetFlags() string }
	switch {
	case errors.As(err, &work):
		return work.BudgetFlags()
	case p["COMMAND"] == "once": // a program has no cost
		return ""
	}
	return " --budget UNIT=N"
}

// IsStoredRefusal reports whether the error gives the reason for which its effect was refused.
func IsStoredRefusal(refusal *wire.Error) bool {
	x := refusal.Effect
	return x != nil && x.State == wire.StateRefused && x.Reason != "" && refusal.Code == wire.RefusalError(x.Reason).Code
}

// adviceForLimit returns the next step to suggest when a request exceeds a limit. The limit may
// have been set on an ancestor of the effect's task.
func (e *Env) adviceForLimit(l *wire.LimitStatus, x *wire.Effect) string {
	flag := "limit"
	if l.IsSoft() {
		flag = "approve-above"
	}
	_, window, _ := strings.Cut(l.TaskLimit.String(), "/")
	raise := "ask an operator to raise the limit: " + e.Suggest(hint.New("task amend", "%s --%s %s=N/%s", l.TaskID, flag, l.Unit, window))
	if x != nil && x.MaxCost[l.Unit] > l.Max { // waiting cannot help
		return raise + "; then repeat the command with the same IDs"
	}
	return "repeat the command later with the same IDs, or " + raise
}

func (p Placeholders) adviceForError(e *Env, err error, refusal *wire.Error) string {
	// Return early, because the hint below for a rejected user applies only to NATS.
	if refusal.Code == wire.Unauthenticated {
		return p.Expand(adviceByCode[refusal.Code])
	}
	var h *clierr.HintError
	if errors.As(err, &h) {
		return h.FormatNext(e.Sprintf)
	}
	if refusal.Request != nil {
		return AdviceForRequest(refusal.Request)
	}
	if errors.Is(err, home.ErrNotLedger) {
		// The error from `serve` already suggests running `effectd init`, because the ledger may
		// not have been created yet.
		if p["COMMAND"] == "serve" {
			return "if the ledger already exists elsewhere, " + clierr.SpecifyDirectory
		}
		return clierr.SpecifyDirectory
	}
	switch {
	case errors.Is(err, home.ErrNotFetched):
		return "copy them from the log, then repeat the command: " + e.Suggest(hint.New("policy fetch", ""))
	case errors.Is(err, home.ErrNoLedgerKey):
		return "pass the key that the nodes use with --nkey FILE"
	case errors.Is(err, home.ErrUsersInConfig):
		return `see "Users in a configuration directory" in docs/operations/users.md`
	}
	cause := cmp.Or(refusal.DueTo, causeOfOlderError(refusal.Message))
	if cause == wire.CauseArchive {
		return "fix the cause and run the command again; see docs/operations/capacity.md#archiving"
	}
	if cause == wire.CauseStopping {
		return "repeat the command after the node has restarted, or another node has taken over; it first finishes its sends in flight"
	}
	if errors.Is(err, home.ErrLocked) {
		return "first stop the process that holds the lock; if it is a node, you can check its status with effectd ledger status"
	}
	var invalid x509.CertificateInvalidError
	if errors.As(err, &invalid) && invalid.Reason == x509.Expired {
		return "the server's certificate has expired, or is not valid yet; if this machine's clock is right, renew the certificate " +
			"(a node serves it as soon as both files in its \"tls\" setting are replaced)"
	}
	var untrusted *tls.CertificateVerificationError
	if errors.As(err, &untrusted) {
		return "pass the server's CA certificate with --tls-ca FILE, and connect using a host name listed in the server's certificate"
	}
	if strings.Contains(refusal.Message, "remote error: tls: ") && strings.Contains(refusal.Message, "certificate") {
		return "the server requires a trusted client certificate; pass one with --tls-cert FILE --tls-key FILE"
	}
	if errors.Is(err, natsconn.ErrNoJWT) {
		return "to create the credentials files, run the script printed by effectd nats-config --nsc, then push both " +
			"accounts with nsc push"
	}
	if errors.Is(err, client.ErrDenied) {
		return "the NATS server rejected this user; if you are using --nkey, check that the key belongs to the user given in --as TENANT/NAME; " +
			"the ledger's owner can diagnose the problem with effectd doctor"
	}
	if cause == wire.CauseNewer {
		return clierr.StartNewer
	}
	return p.adviceForRefusal(e, refusal)
}

// causeOfOlderError derives the cause from the message of a node before 0.8.0.
func causeOfOlderError(message string) wire.Cause {
	switch {
	case strings.Contains(message, eventlog.ErrArchive.Error()), strings.HasPrefix(message, embedded.ArchivingStopped):
		return wire.CauseArchive
	case eventlog.SaysNewer(message):
		return wire.CauseNewer
	}
	return ""
}

func isRunRefusal(code wire.Code) bool {
	return code == wire.UnknownRun || code == wire.RunCancelled || code == wire.RunFinished
}

// AdviceForRequest returns the next step for a published request that has not created an effect.
func AdviceForRequest(r *wire.RequestStatus) string {
	if r.State == wire.RequestQueued {
		return "the request may still take effect; to wait for it, run effectd get with its --run-id, --step and --wait terminal; if it stays queued, " +
			"check effectd ledger status"
	}
	if r.Advice != "" {
		return r.Advice.Meaning()
	}
	if r.Code == wire.LedgerUnavailable {
		return "if the action is still needed, publish the request again with the same run and step, never a new step"
	}
	if r.Code == wire.BindingMismatch {
		return "this request had no effect; if it corrects the step, submit it with --replace; use a new --step only for a different action"
	}
	if isRunRefusal(r.Code) {
		return "this request had no effect, and its run accepts no requests from this user; use another run only for an action that " +
			"has not been submitted before"
	}
	return "this request had no effect; remove the cause of the denial, and publish the request again with the same run and step, " +
		"never a new step"
}

// QueuedRequestHint tells how to reach a request that a pause keeps in the queue.
const QueuedRequestHint = "to correct or revoke a request that is queued behind the pause of a tenant or producer, " +
	"pause its operation, and then lift the wider pause (this requires keep_trying and log format 8)"
