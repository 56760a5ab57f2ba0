package attention

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const resubmitAll = "effectd reconcile --all --operation bill --method resubmit_same_key"

func (w *ledger) keyDeadline(id events.EffectID) events.Instant {
	return w.State.Effect(id).Claim.At.Add(24*time.Hour - 90*time.Second)
}

// newLastingLedger returns a ledger whose task outlives the idempotency keys.
func newLastingLedger(t *testing.T) *ledger {
	w := newLedger(t)
	w.expireTask(100 * time.Hour)
	return w
}

func (w *ledger) expireTask(after time.Duration) {
	w.do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", ExpiresAt: w.At.Add(after).String()}))
}

func (w *ledger) expireUser(who aggregate.Caller, after time.Duration) {
	users := slices.Clone(w.State.Users())
	users[slices.IndexFunc(users, func(u events.User) bool { return u.Tenant == who.Tenant && u.Principal == who.Principal })].ExpiresAt = w.At.Add(after)
	w.do(aggregate.ChangeAccess{Users: users})
}

func (w *ledger) lose(cents int) events.EffectID {
	return w.end(w.submit(cents), events.OutcomeUnknown, 0)
}

func (w *ledger) addPolicy(text string) {
	w.do(aggregate.ChangePolicy{Text: rehearsal.BillPolicy + text})
}

// offer returns the only choice that resubmits, or the zero value.
func (w *ledger) offer(x Sources, reader *aggregate.Caller) (found choice) {
	w.t.Helper()
	for _, item := range w.report(x, reader).Items {
		for _, c := range item.Choices {
			if !strings.Contains(c.Command, "resubmit_same_key") {
				continue
			}
			if found != (choice{}) {
				w.t.Errorf("choices = %+v, want one resubmission", item.Choices)
			}
			found = c
		}
	}
	return found
}

func (w *ledger) wantOffer(when string, deadline events.Instant, command string) {
	w.t.Helper()
	if got, want := w.offer(Sources{}, &rehearsal.Operator), "before "+formatTime(deadline); !strings.HasSuffix(got.Text, want) || got.Command != command {
		w.t.Errorf("%s: offer = %+v, want %q %s", when, got, command, want)
	}
}

func resubmitOne(id events.EffectID) string {
	return "effectd reconcile --method resubmit_same_key " + string(id)
}

func TestResubmissionWorksUntilItsDeadline(t *testing.T) {
	const authority = 5 * time.Hour
	for name, shorten := range map[string]func(*ledger){
		"key":      nil,
		"task":     func(w *ledger) { w.expireTask(authority) },
		"producer": func(w *ledger) { w.expireUser(rehearsal.Producer, authority) },
		"approver": func(w *ledger) { w.expireUser(rehearsal.Approver, authority) },
	} {
		w := newLastingLedger(t)
		id := w.submit(101)
		w.do(w.Approve(rehearsal.Approver, id))
		w.Do(w.Admit(rehearsal.Producer, id))
		w.end(id, events.OutcomeUnknown, 0)
		deadline := w.keyDeadline(id)
		if shorten != nil {
			deadline = w.At.Add(authority - aggregate.DefaultAttemptDeadline)
			shorten(w)
		}
		w.At = deadline.Add(-10 * time.Millisecond)
		w.wantOffer(name, deadline, resubmitOne(id))
		w.do(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
		w.do(w.End(id, events.OutcomeUnknown, false))
		w.At = deadline
		if got := w.offer(Sources{}, &rehearsal.Operator); got != (choice{}) {
			t.Errorf("%s: offer at the deadline = %+v, want none", name, got)
		}
		w.Tick(aggregate.DefaultAttemptDeadline)
		if w.Do(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey)).Refusal == nil {
			t.Errorf("%s: a resubmission after the deadline has started, want a refusal", name)
		}
	}
}

func TestDeadlineIsTheEarliestOfAllEffects(t *testing.T) {
	w := newLastingLedger(t)
	var ids []events.EffectID
	for range 40 {
		ids = append(ids, w.lose(9))
		w.Tick(time.Minute)
	}
	deadline := func(i int) events.Instant { return w.keyDeadline(ids[i]) }
	w.wantOffer("at first", deadline(0), resubmitAll)
	for _, id := range ids {
		w.do(w.Start(rehearsal.Operator, id, events.MethodQuery))
	}
	w.wantOffer("during the queries", deadline(0), resubmitAll)
	for _, id := range ids {
		w.do(w.End(id, events.OutcomeUnknown, false))
	}
	for range aggregate.MaxAttempts - 1 {
		w.do(w.Start(rehearsal.Operator, ids[0], events.MethodQuery))
		w.do(w.End(ids[0], events.OutcomeUnknown, false))
	}
	w.wantOffer("when the first has no attempts left", deadline(1), resubmitAll)
	w.do(aggregate.Acknowledge{Caller: rehearsal.Operator, EffectID: ids[1], Reason: "checked"})
	w.wantOffer("when the second is acknowledged", deadline(2), resubmitOne(ids[2]))
	w.At = deadline(4)
	w.wantOffer("when five can no longer be resubmitted", deadline(5), resubmitAll)
	if got := w.offer(Sources{}, &rehearsal.Operator).Text; !strings.HasPrefix(got, "for some, ") {
		t.Errorf("text = %q, want it to be for some", got)
	}
}

func TestOfferTellsWhatAResubmissionNeeds(t *testing.T) {
	const forbid = `forbid(principal, action == Action::"%s", resource)%s;`
	addTimer := func(w *ledger) {
		timer := aggregate.Caller{Tenant: "main", Principal: "timer"}
		key, _ := rehearsal.Key(timer).PublicKey()
		w.do(aggregate.ChangeAccess{Users: append(rehearsal.Users(), events.User{Tenant: "main", Principal: "timer", Role: events.RoleOperator, PublicKey: key})})
		w.addPolicy(fmt.Sprintf(forbid, "resubmit", ` unless { principal == Principal::"main/timer" }`))
	}
	for name, c := range map[string]struct {
		change func(*ledger)
		x      Sources
		want   string // the start of the text, or "" for no offer
	}{
		"nothing":          {change: func(*ledger) {}, want: "resend"},
		"no resubmit":      {change: func(w *ledger) { w.addPolicy(fmt.Sprintf(forbid, "resubmit", "")) }, want: "once the policy permits " + resubmitActions},
		"no reconcile":     {change: func(w *ledger) { w.addPolicy(fmt.Sprintf(forbid, "reconcile", "")) }, want: "once the policy permits " + resubmitActions},
		"another operator": {change: addTimer, want: "as another operator"},
		"paused":           {change: func(w *ledger) { w.do(aggregate.Pause{Caller: rehearsal.Operator, Reason: "outage"}) }, want: "once the pause is lifted"},
		"no commit":        {change: func(w *ledger) { w.addPolicy(fmt.Sprintf(forbid, "commit", "")) }},
		"task closed":      {change: func(w *ledger) { w.do(aggregate.CloseTask{Caller: rehearsal.Operator, TaskID: "t"}) }},
		"other secrets":    {change: func(*ledger) {}, x: Sources{Credential: func(events.EffectID) events.Digest { return events.ZeroDigest }}},
	} {
		w := newLastingLedger(t)
		w.lose(9)
		c.change(w)
		w.Tick(2 * aggregate.AttentionGrace)
		if got := w.offer(c.x, &rehearsal.Operator).Text; !strings.HasPrefix(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: text = %q, want it to begin with %q", name, got, c.want)
		}
	}
}

func TestDeadlineSkipsWhatThePolicyExcludes(t *testing.T) {
	for _, action := range []string{"observe", "resubmit", "commit"} {
		w := newLastingLedger(t)
		w.lose(50)
		w.Tick(time.Hour)
		deadline := w.keyDeadline(w.lose(9))
		w.addPolicy(`forbid(principal, action == Action::"` + action + `", resource) when { context.max_cost.usd_cents == 50 };`)
		w.Tick(2 * aggregate.AttentionGrace)
		w.wantOffer(action, deadline, resubmitAll)
	}
}

func TestSearchIsBoundedAndNeverLate(t *testing.T) {
	const total = 100_000
	all, e := make([]candidate, total), &aggregate.Effect{}
	for _, firstCounted := range []events.Instant{0, maxChecks - 1, maxChecks, 5000, total - 1, total} {
		for i := range all {
			all[i] = candidate{Effect: e, deadline: events.Instant(total - 1 - i)}
		}
		checks := 0
		found, bound := findEarliest(all, candidate.endTime, func(c candidate) bool { checks++; return c.deadline >= firstCounted })
		if checks > 2*maxChecks {
			t.Errorf("from %d: %d checks, want at most %d", firstCounted, checks, 2*maxChecks)
		}
		if isFound := found.Effect != nil; isFound != (firstCounted < total) {
			t.Errorf("from %d: found = %v, want the opposite", firstCounted, isFound)
		} else if want := min(firstCounted, maxChecks); isFound && bound.deadline != want {
			t.Errorf("from %d: bound = %d, want %d", firstCounted, bound.deadline, want)
		}
	}
}
