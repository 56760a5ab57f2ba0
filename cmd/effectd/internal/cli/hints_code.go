package cli

import (
	"cmp"
	"errors"

	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// This file has the next step that is suggested by default for each error code.

// plainAdviceByCode has the advice that suggests no command.
var plainAdviceByCode = map[wire.Code]string{
	wire.InvalidPayload: "check that the payload is valid JSON; in a shell, enclose it in single quotes, or pass it " +
		"in a file as @FILE",
	wire.InputSchemaViolation: "fix the payload to match the input schema in the operation file",
	wire.PreconditionRequired: "read the current state of the resource, and pass it with --precondition JSON",
	wire.EffectContextMismatch: "use the same user, kind of credential (key or token), run, step, service, session, process, " +
		"host and subject that were used to prepare the effect",
	wire.SelfApproval:   "ask another approver to approve or deny the effect",
	wire.RecordTooLarge: "reduce the payload's size, for example by referring to a file instead of including its content",
	wire.CostUnbounded: "the operation's cost expression does not evaluate to a valid amount for this payload; fix the " +
		"expression or the payload",
	wire.CommitUnknown:    "retry the same command with the same --run-id and --step; retrying never causes the effect to happen twice",
	wire.TokenInvalidated: "retry the same command with a valid token; retrying never causes the effect to happen twice",
	wire.UnknownVerb:      "check the URL, and upgrade the node if it is older than this program",
	wire.MethodNotAllowed: "check whether a proxy is changing the request's HTTP method",
	wire.RequestTimeout:   "check the network connection, then retry the same command",
}

// adviceForCode returns "" for a code without advice.
func (s subject) adviceForCode(code wire.Code) string {
	return cmp.Or(plainAdviceByCode[code], s.adviceOnRequest(code), s.adviceOnEffect(code), s.adviceOnTaskOrRun(code), s.adviceOnLedger(code))
}

var (
	listEffects    = hint.New("list", "")
	listOperations = hint.New("operation list", "")
	listPending    = hint.New("pending", "")
	showStatus     = hint.New("ledger status", "")
	runDoctor      = hint.New("doctor", "")
)

func (s subject) adviceOnRequest(code wire.Code) string {
	e := s.env
	switch code {
	case wire.InvalidRequest:
		return "check the arguments: " + e.helpCommand()
	case wire.PreconditionUnsupported:
		return e.Sprintf("retry without --precondition; to see which operations support preconditions, run: %s", listOperations)
	case wire.PolicyDenied:
		return e.adviceForDenial()
	case wire.Forbidden:
		return e.Sprintf("use --as NAME to select a user whose role allows this command; to list the users, run: %s", hint.New("user list", ""))
	case wire.Unauthenticated:
		return e.Sprintf("use a valid token; the ledger's owner can create one with %s", hint.New("user token", "NAME"))
	case wire.UnknownOperation:
		return e.Sprintf("list the operations with %s; to load a file that was added to operations/, run: %s", listOperations, hint.New("policy apply", ""))
	case wire.OperationRetired:
		return e.Sprintf("list the available operations: %s", listOperations)
	case wire.BindingMismatch:
		return e.Sprintf("this step was already used for a different request; to see that request, run %s; to repeat the step, "+
			"submit the original request unchanged; a different action needs its own --step", s.addStep(hint.New("get", "")))
	case wire.DuplicateEffect:
		return e.Sprintf("another effect held the same business key; check the outcome of that effect: %s", listEffects)
	case wire.ConditionUnmet:
		return e.Sprintf("nothing was sent for this request; check the payload, and look up each effect ID in it with %s; a "+
			"corrected request can use the same --step", hint.Command{Name: "get"})
	}
	return ""
}

func (e *Env) adviceForDenial() string {
	return e.Sprintf("review the policy with %s; to test a change to the policy, run: %s", hint.New("policy show", ""), hint.New("policy test", "FILE"))
}

func (s subject) adviceOnEffect(code wire.Code) string {
	e := s.env
	get, history, approve := s.addEffect(hint.New("get", "")), s.addEffect(hint.New("history", "")), s.addEffect(hint.New("approve", ""))
	await, settle := get.With("--wait terminal"), s.addEffect(hint.New("settle", "")).With("--outcome OUTCOME --source TEXT --reference TEXT")
	switch code {
	case wire.UnknownEffect:
		return e.Sprintf("list the effects that you are allowed to see: %s; a request that is still in the queue has no effect yet, "+
			"but can be sent later, and %s lists the denials that were kept", listEffects, hint.New("denials", ""))
	case wire.ApprovalInvalid:
		return e.Sprintf("the signature must cover the exact approval statement provided by the ledger; run %s, then %s", listPending, approve)
	case wire.PermitRequired:
		return e.Sprintf("the effect needs approval first; an approver can run %s, then %s", listPending, approve)
	case wire.TooLate:
		return e.Sprintf("wait for the effect's outcome: %s", await)
	case wire.WaitTimeout:
		return e.Sprintf("the effect is still in progress; to keep waiting, run: %s", await)
	case wire.AttemptInProgress:
		return e.Sprintf("wait for the current attempt to finish: %s", get)
	case wire.IllegalTransition:
		return e.Sprintf("check the effect's current state: %s", history)
	case wire.Revoked:
		return e.Sprintf("see what happened to the effect: %s", history)
	case wire.NoResponse:
		return e.Sprintf(`a response is stored only if the effect did not succeed or the operation sets "return_response"; `+
			`it is deleted after the "response_keep" period; to see the recorded evidence, run: %s`, get)
	case wire.IdempotencyWindowExpired:
		return e.Sprintf("check the service's records, then record the proven outcome: %s", settle)
	case wire.ReconciliationUnsupported:
		return e.Sprintf("record the proven outcome with %s, or accept the risk with %s", settle, s.addEffect(hint.New("acknowledge", "")))
	}
	return ""
}

func (s subject) adviceOnTaskOrRun(code wire.Code) string {
	e, task, unit := s.env, cmp.Or(s.shortTask, s.task, "TASK"), cmp.Or(s.unit, "UNIT")
	getTask, getRun := hint.New("task get", "%s", task), hint.New("run get", "%s", cmp.Or(s.run, "RUN"))
	switch code {
	case wire.UnknownTask:
		return e.Sprintf("if the task exists, ask an operator to make you one of its holders; otherwise, an operator can open it: %s",
			s.addBudgets(hint.New("task open", "%s --holder %s", task, cmp.Or(e.Producer, "TENANT/NAME"))))
	case wire.TaskExists:
		return e.Sprintf("if you meant to repeat the original request, use the same arguments; to inspect the existing task, run: %s", getTask)
	case wire.RevisionMismatch:
		return e.Sprintf("review the task's current terms with %s, then run this command again", getTask)
	case wire.Expired:
		return e.Sprintf("first run %s to check whether the effect was already submitted; if the task has expired, an operator can "+
			"open another task for new work", listEffects)
	case wire.TaskClosed:
		return e.Sprintf("first run %s to check the outcomes of the task's effects; if you have new work, an operator can open another task", listEffects)
	case wire.BudgetExceeded:
		return e.Sprintf("check the remaining budget with %s; an operator can raise the budget: %s",
			hint.New("task get", "%s", cmp.Or(s.task, "TASK")), hint.New("task amend", "%s --budget %s=N", task, unit))
	case wire.LimitExceeded:
		return e.Sprintf("to see when the limit resets, run %s; an operator can raise the limit: %s",
			getTask, hint.New("task amend", "%s --limit %s=N/WINDOW", task, unit))
	case wire.ExposureExceeded:
		return e.Sprintf("resolve the task's outstanding effects first: %s; an operator can raise the cap: %s",
			hint.New("list", "--state unknown"), hint.New("task amend", "%s --exposure %s=N", task, unit))
	case wire.UnknownRun:
		return e.Sprintf("check the run's name; a run is created by its first effect, and other producers cannot see it; "+
			"to see your own effects and their runs, run: %s", listEffects)
	case wire.RunUnresolved:
		return e.Sprintf("find the effects that are not settled: %s", listEffects)
	case wire.RunFinished, wire.RunCancelled:
		return e.Sprintf("start another run only if you have new work; before you do, check the outcomes of this run's effects: %s", getRun)
	case wire.OutcomeMismatch:
		return e.Sprintf("the run's outcome must be consistent with the outcomes of its effects; to see those outcomes, run: %s", getRun)
	}
	return ""
}

// addBudgets lets a new task cover the work that was refused with `unknown_task`.
func (s subject) addBudgets(open hint.Command) hint.Command {
	var work interface {
		AddBudgets(hint.Command) hint.Command
	}
	switch {
	case errors.As(s.err, &work):
		return work.AddBudgets(open)
	case s.command == "once": // a program has no cost
		return open
	}
	return open.With("--budget UNIT=N")
}

func (s subject) adviceOnLedger(code wire.Code) string {
	e := s.env
	switch code {
	case wire.CapacityExhausted:
		return e.Sprintf("to find out which limit was reached, run %s, then %s", showStatus, hint.New("ledger usage", ""))
	case wire.QuotaExceeded:
		return e.Sprintf("wait for some of this user's open requests or effects to finish; an operator can see what fills a quota of effects: %s",
			hint.New("attention", ""))
	case wire.LedgerUnavailable:
		return e.Sprintf("run %s to check whether the node is running; to start the node, run: %s", runDoctor, hint.New("serve", ""))
	case wire.LedgerUntrusted:
		return e.Sprintf("the node will not write to the log or send effects until the ledger is trusted again; to find "+
			"the cause and how to fix it, run: %s", runDoctor)
	case wire.ClockUntrusted:
		return e.Sprintf("check the system clock, then run %s", hint.New("ledger confirm-clock", ""))
	case wire.Paused:
		return e.Sprintf("repeat the command after the pause; a resume sends the waiting effects as they are, so correct a wrong one before that, "+
			"with --replace; %s; to see what is paused, run: %s", QueuedRequestHint, showStatus)
	case wire.NotDispatching:
		return e.Sprintf("to find out why effects are not being sent, run: %s", showStatus)
	}
	return ""
}
