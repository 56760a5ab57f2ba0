package attention

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// troubles has, for each cause, what follows the number of effects in a message.
var troubles = map[wire.AttentionCause]string{
	wire.AttentionUnknown:      "may have happened; reconcile, settle or acknowledge each",
	wire.AttentionContradicted: "received later evidence that the record does not reflect; correct or acknowledge each",
	wire.AttentionInDoubt:      "ended without proof that nothing happened; check the service's records",
	wire.AttentionPartial:      "happened only in part; check the service's records",
	wire.AttentionCharged:      "failed at a cost; check the service's records",
	wire.AttentionReturned:     "had the whole cost taken back by a correction",
	wire.AttentionUnfinished:   "started a job whose result is still missing; reconcile or settle each",
	wire.AttentionRejected:     "ended without the action",
	wire.AttentionNotRetried:   "ended without the action, and got no further attempt",
	wire.AttentionRetrying:     "waiting: the node's own attempts keep failing",
	wire.AttentionNotAdmitted:  "got a permit, but no admission",
	wire.AttentionExpiring:     "may expire before being sent",
	wire.AttentionStalled:      "made no progress for over a minute",

	wire.AttentionCause(events.ReasonExpired):           "expired",
	wire.AttentionCause(events.ReasonCredentialChanged): "ended unsent, because the credential changed",
	wire.AttentionCause(events.ReasonHistoryMissing): "did not happen according to the log, but the log has a gap; " +
		"check what the service did before anything is requested again",
	wire.AttentionCause(events.ReasonPolicyDenied): "ended unsent, because a new approval became necessary; " +
		"only the producer can request the action again, as a new step",
	wire.AttentionCause(events.ReasonDuplicate): "ended as the duplicate of a step that now has another business key; " +
		"only the producer can request the action again, as a new step",
	wire.AttentionCause(wire.NotDoneFailed):      "failed at no cost",
	wire.AttentionCause(wire.NotDoneKeyReleased): "had the action undone and the business key released",
	wire.AttentionCause(wire.BudgetExceeded):     "did not fit in the task's budget; raise it first with effectd task amend",
	wire.AttentionCause(wire.LimitExceeded):      "exceeded a limit, which must have room for another attempt",
	wire.AttentionCause(wire.HeldByUnreachable):  "waiting: the service is unreachable",
	wire.AttentionCause(wire.HeldByRetryAfter):   "waiting: the service has asked for a delay, or keeps failing",
	wire.AttentionCause(wire.HeldByFailing):      "waiting: the latest sends failed",
	wire.AttentionCause(wire.HeldByCredential):   "waiting: the credential is missing or cannot be used",
}

// unknownWithoutQuery replaces the trouble of unknown effects whose operation has no query.
const unknownWithoutQuery = "may have happened; look each up at the service, and record the outcome with effectd settle"

// callTroubles replaces the troubles that differ if the producer performs the effects.
var callTroubles = map[wire.AttentionCause]string{
	wire.AttentionRetrying:    "delayed, because the earlier attempts did not perform the action",
	wire.AttentionNotAdmitted: "got a permit, but did not begin",
	wire.AttentionExpiring:    "may expire before beginning",

	wire.AttentionCause(events.ReasonPolicyDenied): "did not begin, because a new approval became necessary",
	wire.AttentionCause(events.ReasonDuplicate): "ended as the duplicate of a step that now has another business key; " +
		"only the producer can request the action again, with another key",
}

// traits are the properties that at least one of a group's samples has.
type traits struct {
	canRetry, canReplace, canDismiss, hasKey bool
	isHeld, awaitsApproval, hasOlderVersion  bool
	isCall, awaitsCall, hasQuery             bool
	secrets                                  []string
	pause                                    *wire.Pause
}

func (b *builder) examine(samples []events.EffectID) (t traits) {
	s := b.state
	for _, id := range samples {
		e := s.Effect(id)
		if e == nil {
			t.canDismiss = true
			continue
		}
		v := s.View(e, b.Now)
		t.canRetry = t.canRetry || s.RetryObstacle(e, b.credential(e), b.Now) == ""
		t.canDismiss = t.canDismiss || v.State.Terminal() || v.State == wire.StatePermitted
		if v.Replaceable && v.State.Terminal() {
			t.canReplace = true
		}
		t.isCall = t.isCall || v.ByCaller
		if v.ByCaller && v.Replaceable && v.State != wire.StatePrepared {
			t.awaitsCall = true
		}
		t.hasKey = t.hasKey || e.AwaitsKeyRelease()
		t.awaitsApproval = t.awaitsApproval || v.State == wire.StatePrepared
		if newest := s.Operation(e.Operation(), 0); newest != nil && newest.Contract.Version > v.Version {
			t.hasOlderVersion = true
		}
		o := s.Operation(e.Operation(), v.Version)
		if o != nil && o.Contract.ShowsSecrets() {
			t.secrets = o.Contract.SentSecrets()
		}
		if o != nil && o.Contract.Supports()["query"] {
			t.hasQuery = true
		}
		t.pause = cmp.Or(t.pause, s.PauseOf(e))
		if e.State == wire.StateAdmitted && s.IsHeld(e) {
			t.isHeld = true
		}
	}
	return t
}

// credential returns the fingerprint of the secrets with which an admitted effect would be sent, or "".
func (b *builder) credential(e *aggregate.Effect) events.Digest {
	o := b.state.Operation(e.Operation(), e.Prepared.Binding.OperationVersion)
	if b.Fingerprint == nil || o == nil || e.State != wire.StateAdmitted {
		return ""
	}
	return b.Fingerprint(o.Contract)
}

func (b *builder) describeEffects(g projector.ConcernGroup) Item {
	t := b.examine(g.Samples)
	trouble := cmp.Or(troubles[g.Cause], "could not be sent ("+string(g.Cause)+")")
	hint, remedy := b.advise(g, t)
	if t.isCall {
		trouble = cmp.Or(callTroubles[g.Cause], trouble)
	}
	if g.Cause == wire.AttentionUnknown && !t.hasQuery {
		trouble = unknownWithoutQuery
	}
	parts := []string{words.Count(int(g.Count), "effect", "effects") + " " + trouble}
	if hint != "" {
		parts = append(parts, hint)
	}
	if g.ExpiresAt != 0 {
		parts = append(parts, "the first expires at "+b.state.Head().Clock.WallTime(g.ExpiresAt).Time().UTC().Format(time.RFC3339))
	}
	if t.canDismiss && !t.canRetry && g.Cause != wire.AttentionContradicted {
		parts = append(parts, fmt.Sprintf("to give up the work, run effectd dismiss --cause %s --operation %s --reason TEXT", g.Cause, g.Operation))
	}
	remedy = cmp.Or(remedy, fmt.Sprintf("effectd list --attention --cause %s --operation %s", g.Cause, g.Operation))
	return Item{Tenant: g.Tenant, IsDropped: g.Dropped == g.Count, Samples: g.Samples, AttentionItem: wire.AttentionItem{Cause: g.Cause,
		Operation: g.Operation, Count: g.Count, Amounts: g.Amounts, Since: g.Since, Message: strings.Join(parts, "; "), Remedy: remedy}}
}

// advise returns the next step for a group, and the command that finishes its work. Either can be "".
func (b *builder) advise(g projector.ConcernGroup, t traits) (hint, remedy string) {
	retry := "effectd retry --operation " + string(g.Operation)
	switch {
	case t.pause != nil && t.canRetry, t.pause != nil && g.ExpiresAt != 0:
		return t.pause.Describe() + " is paused, so nothing is sent before " + words.ResumeCommand(t.pause.PauseScope), ""
	case t.awaitsCall && !t.canRetry:
		return "the node cannot perform the action, so the program has to call again with the same key", ""
	case t.isHeld && t.canRetry:
		return "the credential has changed, and a retry sends the backlog with the new one", retry
	case t.isHeld && b.state.RejectedCredential(g.Operation) != "":
		if b.state.Operation(g.Operation, 0).Contract.CredentialIdentity != "" { // the permits stay valid
			retry = "effectd resume --operation " + string(g.Operation)
		}
		return b.state.RejectedCredential(g.Operation), retry
	case t.canRetry && t.hasOlderVersion:
		return "a retry keeps the older version of the operation, and only the producer's effectd submit --replace uses the newest",
			retry + " --cause " + string(g.Cause)
	case t.canRetry:
		return "", retry + " --cause " + string(g.Cause)
	case g.Cause == wire.AttentionCause(wire.HeldByCredential) && len(t.secrets) > 0:
		return "check the secret " + strings.Join(t.secrets, " and "), ""
	case g.Cause == wire.AttentionRetrying:
		return b.describeLatestFailure(g), ""
	case g.Cause == wire.AttentionCharged && t.hasKey:
		return "if nothing was done or charged, effectd correct with a cost of 0 and --release-key allows the action again", ""
	case g.Cause == wire.AttentionReturned && t.hasKey, g.Cause == wire.AttentionCause(wire.NotDoneFailed) && t.hasKey && !t.canReplace:
		return "to allow the action again, run effectd correct with --release-key", ""
	case t.canReplace:
		return "only the producer can request the action again, with effectd submit --replace", ""
	case t.awaitsApproval:
		return "an approver has to decide, and finds the requests with effectd pending", ""
	case g.Cause == wire.AttentionExpiring:
		return `effectd ledger status shows whether "rate" or "concurrency" limits the pace`, ""
	}
	return "", ""
}

// describeLatestFailure returns the HTTP status of the tenant's latest send if that send failed, and otherwise "".
func (b *builder) describeLatestFailure(g projector.ConcernGroup) string {
	failing, _ := b.state.Head().FailingIn(g.Tenant, g.Operation)
	switch {
	case failing.Status == http.StatusUnauthorized:
		return "the latest response was 401, so check the credential"
	case failing.Status >= http.StatusBadRequest:
		return fmt.Sprintf("the latest response was %d", failing.Status)
	}
	return ""
}
