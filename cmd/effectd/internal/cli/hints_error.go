package cli

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/wire"
)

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
func (s subject) adviceForRefusal(refusal *wire.Error) string {
	e, x := s.env, refusal.Effect
	switch {
	case refusal.Mismatch != nil:
		return describeMismatch(refusal.Mismatch) + "; to see the step's current request, run: " +
			e.Suggest(hint.New("get", "%s", refusal.Mismatch.LatestAttempt))
	case refusal.Code == wire.BindingMismatch && refusal.Field == "replaces":
		return "keep the run and step of the original request; to see this step's latest attempt, run: " + e.Suggest(s.addStep(hint.New("get", "")))
	case refusal.DueTo == wire.CauseGap:
		return "check the service's records before you request the action again, and never use a new step for it; " +
			"to see what the log may lack, run: " + e.Suggest(showStatus)
	case refusal.Code == wire.UnknownRun && s.createsEffect():
		return s.adviceForForeignRun()
	case refusal.Limit != nil:
		return e.adviceForLimit(refusal.Limit, x)
	case refusal.Code == wire.BudgetExceeded && strings.HasPrefix(refusal.Field, "max_cost."):
		return "raise or omit --max-cost"
	case x == nil:
		return s.adviceForCode(refusal.Code)
	}
	if IsStoredRefusal(refusal) {
		first := *x // the node's message already says whether this is a repeat
		first.Repeat, x = false, &first
	}
	switch code := refusal.Code; {
	case code == wire.WaitTimeout && x.Permit != nil && x.Permit.State == wire.PermitPendingState:
		return s.adviceForCode(wire.PermitRequired)
	case code == wire.EffectContextMismatch && x.State == wire.StateRefused:
		return e.EffectHint(x) + "\n  → to admit an effect, " + s.adviceForCode(code)
	case IsStoredRefusal(refusal) && x.KeyReserved && strings.Contains(refusal.Message, wire.DescribeReservedKey(x.ReservedBy)):
		return strings.Replace(e.EffectHint(x), "; "+wire.DescribeReservedKey(x.ReservedBy), "", 1)
	case EffectStateCodes[code], IsStoredRefusal(refusal):
		return e.EffectHint(x)
	}
	return s.adviceForCode(refusal.Code)
}

// adviceForForeignRun does not name the run's owner, whom the caller may not know.
func (s subject) adviceForForeignRun() string {
	_, principal, _ := strings.Cut(string(s.env.Producer), "/")
	return "if another service may have requested the same action, ask an operator to check that first, because a new run would repeat it; " +
		"for different work, use a run of your own, such as --run-id " + hint.Quote(cmp.Or(principal, "SERVICE")+"-"+cmp.Or(s.run, "RUN"))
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

func (s subject) adviceForError(refusal *wire.Error) string {
	e, err := s.env, s.err
	// Return early, because the hint below for a rejected user applies only to NATS.
	if refusal.Code == wire.Unauthenticated {
		return s.adviceForCode(refusal.Code)
	}
	if h, ok := errors.AsType[*clierr.HintError](err); ok {
		return h.FormatNext(e.Sprintf)
	}
	if refusal.Request != nil {
		return e.adviceForRequest(refusal.Request)
	}
	if errors.Is(err, home.ErrNotLedger) {
		// The error from `serve` already suggests running `effectd init`, because the ledger may
		// not have been created yet.
		if s.command == "serve" {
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
	cause := refusal.DueTo
	if cause == wire.CauseArchive {
		return "fix the cause and run the command again; see docs/operations/capacity.md#archiving"
	}
	if cause == wire.CauseStopping {
		return "repeat the command after the node has restarted, or another node has taken over; it first finishes its sends in flight"
	}
	if errors.Is(err, home.ErrLocked) {
		return "first stop the process that holds the lock; if it is a node, you can check its status with " + e.Suggest(showStatus)
	}
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		return "the server's certificate has expired, or is not valid yet; if this machine's clock is right, renew the certificate " +
			"(a node serves it as soon as both files in its \"tls\" setting are replaced)"
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return "pass the server's CA certificate with --tls-ca FILE, and connect using a host name listed in the server's certificate"
	}
	if strings.Contains(refusal.Message, "remote error: tls: ") && strings.Contains(refusal.Message, "certificate") {
		return "the server requires a trusted client certificate; pass one with --tls-cert FILE --tls-key FILE"
	}
	if errors.Is(err, natsconn.ErrNoJWT) {
		return e.Sprintf("to create the credentials files, run the script printed by %s, then push both accounts with nsc push",
			hint.New("nats-config", "--nsc"))
	}
	if errors.Is(err, client.ErrDenied) {
		return "the NATS server rejected this user; if you are using --nkey, check that the key belongs to the user given in --as TENANT/NAME; " +
			"the ledger's owner can diagnose the problem with " + e.Suggest(runDoctor)
	}
	if cause == wire.CauseNewer {
		return clierr.StartNewer
	}
	return s.adviceForRefusal(refusal)
}

func isRunRefusal(code wire.Code) bool {
	return code == wire.UnknownRun || code == wire.RunCancelled || code == wire.RunFinished
}

// adviceForRequest returns the next step for a published request that has not created an effect.
func (e *Env) adviceForRequest(r *wire.RequestStatus) string {
	if r.State == wire.RequestQueued {
		return e.Sprintf("the request may still take effect; to wait for it, run %s with its --run-id, --step and --wait terminal; "+
			"if it stays queued, check %s", hint.Command{Name: "get"}, showStatus)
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
	"pause its operation, and then lift the wider pause (this requires keep_trying)"
