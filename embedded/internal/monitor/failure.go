package monitor

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A Failure describes an operation whose recent sends have all failed. Only Operation is set if the
// reader may not see all of those sends.
type Failure struct {
	Operation events.OperationName
	Sends     int64 // consecutive failed sends
	Since     events.Instant
	Detail    string // description of the most recent failure
	// Unknown counts the effects of those sends whose outcome is still unknown.
	Unknown int64
}

// failures returns the operations whose recent sends have all failed, according to the log. A user
// gets only the sends of their own tenant. The operation that has been failing longest comes first.
func (v *View) failures(r Reader) (all []Failure) {
	s, tenant, isProducer := v.State, r.user.Tenant, r.user.Role == events.RoleProducer
	for name, f := range s.Head().FailingAt(v.Now) {
		if endsInSuccess(s, name, f) || v.isOnlyTesting(name, f) {
			continue
		}
		success, later := v.findEarlySuccess(name, f)
		if success != nil && int64(len(later)) < min(minFailedSends, f.Sends) {
			continue
		}
		switch share, hasFailed := s.Head().FailingIn(tenant, name); {
		case r.isOwner:
		case !hasFailed:
			continue
		case r.maySeeAll(s, tenant, name), isProducer && !share.HasSeveralProducers && r.maySee(s, s.Effect(share.Latest)):
			f = share.Failing
		case r.oversees(tenant), isProducer && share.HasSeveralProducers:
			f = aggregate.Failing{}
		default:
			continue
		}
		if success != nil && f.Sends > 0 {
			own := slices.DeleteFunc(later, func(x attention.Send) bool { return !r.isOwner && x.Tenant != tenant })
			if len(own) == 0 {
				continue
			}
			f.Sends, f.Since = min(f.Sends, int64(len(own))), max(f.Since, own[0].SentAt())
		}
		if f.Status >= 400 { // an HTTP status, not an exit code
			f.Detail = "the service responded with " + formatHTTPStatus(f.Status)
		}
		all = append(all, Failure{name, f.Sends, f.Since, f.Detail, v.countUnknownSince(r, name, f.Since)})
	}
	slices.SortFunc(all, func(a, b Failure) int {
		return cmp.Or(cmp.Compare(a.Since, b.Since), cmp.Compare(a.Operation, b.Operation))
	})
	return all
}

// endsInSuccess reports whether the latest send of a run has succeeded. The state also counts a send that
// a webhook settles before its response arrives. A success that follows an unknown outcome is no
// evidence that sends work.
func endsInSuccess(s *aggregate.State, name events.OperationName, f aggregate.Failing) bool {
	hasSuccess := false
	for _, share := range s.Head().FailingShares {
		if share.Last != f.Last {
			continue
		}
		switch e := s.Effect(share.Latest); {
		case e == nil || e.Operation() != name:
		case e.Unknown != nil || e.Settled == nil || e.Settled.Outcome != events.OutcomeSucceeded:
			return false
		default:
			hasSuccess = true
		}
	}
	return hasSuccess
}

// minFailedSends is the number of failed sends in a row from which an operation is failing.
const minFailedSends = 3

// isOnlyTesting reports whether a run of failed sends belongs to held tasks or resources, and so says
// nothing about the service. The ledger counts the failures of other work toward the version's hold.
func (v *View) isOnlyTesting(name events.OperationName, f aggregate.Failing) bool {
	s := v.State
	for _, share := range s.Head().FailingShares {
		if e := s.Effect(share.Latest); share.Last == f.Last && e != nil && e.Operation() == name {
			return len(s.HoldOf(name).Failed) < minFailedSends && v.failsAlone()(e)
		}
	}
	return false
}

// findEarlySuccess returns the latest send of a run that a webhook settled as a success before its
// response, which the state has counted as a failure, and the failed sends after it.
func (v *View) findEarlySuccess(name events.OperationName, f aggregate.Failing) (success *aggregate.Effect, later []attention.Send) {
	s := v.State
	hasWebhook := slices.ContainsFunc(s.Operations(), func(o *aggregate.Operation) bool {
		return o.Contract.Name == name && o.Contract.Webhook != nil
	})
	if !hasWebhook || v.RecentSends == nil {
		return nil, nil
	}
	for key := range s.Head().FailingShares {
		if tenant, isOwn := strings.CutSuffix(key, "/"+string(name)); isOwn {
			later = append(later, v.RecentSends(s, events.Tenant(tenant), name)...)
		}
	}
	slices.SortStableFunc(later, func(a, b attention.Send) int { return cmp.Compare(a.SentAt(), b.SentAt()) })
	isSuccess := func(x attention.Send) bool { return x.Unknown == nil && x.Settled.Outcome == events.OutcomeSucceeded }
	for i, x := range slices.Backward(later) {
		if isSuccess(x) && x.Settled.Evidence.Source == aggregate.SourceWebhook && x.UpdatedAt >= f.Since {
			return x.Effect, slices.DeleteFunc(later[i+1:], isSuccess)
		}
	}
	return nil, nil
}

// countUnknownSince counts an operation's effects that have become unknown since the given time, and
// that the reader may see. It returns 0 for the zero time.
func (v *View) countUnknownSince(r Reader, name events.OperationName, since events.Instant) (n int64) {
	if since == 0 {
		return 0
	}
	v.State.EnteredSince(wire.StateUnknown, since, func(e *aggregate.Effect, _ events.Instant) bool {
		if e.Operation() == name && r.MayCount(v.State, e) {
			n++
		}
		return true
	})
	return n
}

// describeResult returns how the sends ended, and a caveat if their actions may have happened.
func (f Failure) describeResult() (result, caveat string) {
	switch {
	case f.Unknown == 0:
		return "ended with an error", ""
	case f.Unknown < f.Sends:
		return "ended with an error", ", and the outcome of " + words.Count(int(f.Unknown), "effect", "effects") + " is unknown"
	}
	return "did not receive a usable response", ", which alone does not prove that nothing happened"
}

func (f Failure) toFinding(r Reader, began time.Time) Finding {
	found := Finding{Alert: "EffectdOperationFails", Tenant: r.user.Tenant, Listed: true, Failure: &f}
	found.setMessage(string(f.Operation)+": the latest sends did not receive a usable response", words.WhileFailing)
	if f.Sends == 0 {
		return found
	}
	since, when := formatTime(began), began.Format("2006-01-02 15:04 UTC")
	sends, text := fmt.Sprintf("the last %d sends (since %s)", f.Sends, since), fmt.Sprintf("The last %d sends of %s (since %s)", f.Sends, f.Operation, when)
	if f.Sends == 1 {
		sends, text = "the last send, at "+since+",", fmt.Sprintf("The last send of %s, at %s,", f.Operation, when)
	}
	result, caveat := f.describeResult()
	found.setMessage(fmt.Sprintf("%s: %s %s%s; the latest failure: %s", f.Operation, sends, result, caveat, f.Detail), words.WhileFailing)
	found.Notice = &Notice{On: NotifyFailing, Subject: fmt.Sprint(f.Operation, " ", f.Since.Time().UnixMilli()), Title: "An operation is failing", Operation: f.Operation,
		Path: "/", Text: text + " " + result + `. To see the cause, run "` + statusCommand.String() + `".`}
	return found
}

func formatHTTPStatus(status int64) string {
	if text := http.StatusText(int(status)); text != "" {
		return strconv.FormatInt(status, 10) + " " + text
	}
	return strconv.FormatInt(status, 10)
}
