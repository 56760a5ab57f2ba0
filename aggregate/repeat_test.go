package aggregate_test

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/internal/membertest"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// These tests fail if a member of a request is missing from a list that must have it. The audit has its own.

var contextMembers = []string{"run_id", "causal_id", "service", "session", "process", "host_binding", "subject"}

// otherValues has a valid JSON value for each member, which differs from that of [plainRequest].
var otherValues = map[string]string{
	"task_id": `"other"`, "operation": `"twin"`, "version": `1`, "payload": `{"account":"b","amount":6}`, "precondition": `{"etag":"x"}`,
	"max_cost": `{"usd_cents":7}`, "expires_at": strconv.Quote(rehearsal.Start.Add(time.Minute).String()), "expires_in_ms": `60000`,
	"require": `["idempotency"]`, "run_id": `"other"`, "causal_id": `"other"`, "service": `"other"`, "session": `"other"`,
	"process": `"other"`, "host_binding": `"other"`, "subject": `"other"`,
}

func plainRequest() aggregate.Prepare {
	return rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", "step")
}

func requestWithOther(t *testing.T, member string) aggregate.Prepare {
	t.Helper()
	r := plainRequest().Request
	if err := json.Unmarshal([]byte(`{"`+member+`":`+otherValues[member]+`}`), &r); err != nil {
		t.Fatalf("otherValues needs a value for %q: %v", member, err)
	}
	c := rehearsal.PrepareAs(rehearsal.Producer, r)
	c.Admit = true
	return c
}

// newWorldWithRequest returns a ledger that accepts all of [otherValues], and the effect of c in it.
func newWorldWithRequest(t *testing.T, c aggregate.Prepare) (*rehearsal.World, events.EffectID) {
	t.Helper()
	w, charge := rehearsal.New(), rehearsal.RetryingCharge()
	mustSucceed(t, w.Do(w.RegisterBeside(charge)))
	mustSucceed(t, w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(charge.Text, "name: charge", "name: twin", 1))}))
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: `permit(principal, action, resource);`}))
	mustSucceed(t, w.Do(w.OpenTask(rehearsal.Operator, "other", "", events.Amounts{"usd_cents": 100}, rehearsal.Producer)))
	d := w.Do(c)
	mustSucceed(t, d)
	return w, d.EffectID
}

// A request that differs only in a member that [wire.PrepareRequest.DigestWith] omits looks like a repeat.
func TestEveryMemberIsInTheRequestDigest(t *testing.T) {
	membertest.Check(t, membertest.Exemptions{"the context has its own digest": contextMembers}, func(t *testing.T, member string) bool {
		return requestWithOther(t, member).RequestSHA256 != plainRequest().RequestSHA256
	})
}

func TestEveryMemberIsNamedInAMismatch(t *testing.T) {
	membertest.Check(t, membertest.Exemptions{"another context makes a repeat or another step": contextMembers}, func(t *testing.T, member string) bool {
		w, _ := newWorldWithRequest(t, plainRequest())
		refusal := w.Do(requestWithOther(t, member)).Refusal
		return refusal != nil && refusal.Mismatch != nil && slices.Equal(refusal.Mismatch.Members, []string{member})
	})
}

func TestEveryMemberOfTheActionIsFixedForARetry(t *testing.T) {
	membertest.Check(t, membertest.Exemptions{
		"each attempt has its own context":      contextMembers,
		"it limits an attempt, and is not sent": {"task_id", "max_cost", "expires_at", "expires_in_ms", "require"},
	}, func(t *testing.T, member string) bool {
		w, id := newWorldWithRequest(t, plainRequest())
		mustSucceed(t, w.Do(w.Claim(id)))
		mustSucceed(t, w.Do(w.RateLimited(id)))
		retry := requestWithOther(t, member)
		retry.Retry = true
		refusal := w.Do(retry).Refusal
		return refusal != nil && refusal.Code == wire.BindingMismatch
	})
}

func TestEveryMemberThatDecidesAWaitDividesTheBacklog(t *testing.T) {
	membertest.Check(t, membertest.Exemptions{
		"no pause, hold or route depends on it":                    append([]string{"precondition", "max_cost", "require"}, contextMembers...),
		"a cohort sums the costs, and its index has the resources": {"payload"},
		"a cohort has bounds for the times":                        {"expires_at", "expires_in_ms"},
	}, func(t *testing.T, member string) bool {
		groupOf := func(c aggregate.Prepare) string {
			w, id := newWorldWithRequest(t, c)
			group := w.State.BacklogGroupOf(w.State.Effect(id))
			if group == "" {
				t.Fatalf("the effect is %s and has no group, want it in the backlog", w.State.Effect(id).State)
			}
			return group
		}
		return groupOf(requestWithOther(t, member)) != groupOf(plainRequest())
	})
}

// After a top-up, a repeated submit either admits the effect in its sealed context, or names the
// reason why it cannot.
func TestRepeatAdmitsOrSaysWhyNot(t *testing.T) {
	first, other := "first", "other"
	restart := func(c *aggregate.Prepare) { c.Request.Process, c.Request.Session = &other, nil }
	for name, c := range map[string]struct {
		isPrepared bool // the first request is not a submit
		change     func(*aggregate.Prepare)
		want       string // empty if the repeat admits the effect
	}{
		"after a restart":                   {false, restart, ""},
		"after a restart, with a token":     {false, func(c *aggregate.Prepare) { restart(c); c.TokenID = "token" }, ""},
		"for another subject":               {false, func(c *aggregate.Prepare) { restart(c); c.Request.Subject = &other }, `in "subject";`},
		"from another service":              {false, func(c *aggregate.Prepare) { c.Request.Service = &other }, `in "service"`},
		"with another host binding":         {false, func(c *aggregate.Prepare) { c.Request.HostBinding = &other }, `in "host_binding"`},
		"only prepared, by another process": {true, restart, `in "session" and "process"`},
		"only prepared, with a key":         {true, func(c *aggregate.Prepare) { c.TokenID = "token" }, "key or token"},
	} {
		t.Run(name, func(t *testing.T) {
			w := &controlsFixture{T: t, World: rehearsal.New()}
			request := rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":20000}`, "run", "step")
			request.Request.Process, request.Request.Session, request.Admit = &first, &first, !c.isPrepared
			id := w.Do(request).EffectID
			w.runAndExpect("", rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Budgets: events.Amounts{"usd_cents": 20_000}}))

			request.Admit = true
			repeat := request
			c.change(&repeat)
			d := w.runAndExpect("", repeat)
			if c.want != "" {
				if d.AdmitError == nil || !strings.Contains(d.AdmitError.Message, c.want) || len(d.Events) > 0 {
					t.Fatalf("admit error = %v with %d events, want no event and an error that contains %q", d.AdmitError, len(d.Events), c.want)
				}
				d = w.runAndExpect("", request) // the remedy
			}
			e := w.State.Effect(id)
			if e.State != wire.StateAdmitted || d.AdmitError != nil || e.Prepared.Context.Process != first {
				t.Errorf("effect is %s for process %q with the error %v, want it admitted for %q", e.State, e.Prepared.Context.Process, d.AdmitError, first)
			}
		})
	}
}
