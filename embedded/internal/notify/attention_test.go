package notify

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Invariants N2 and N10.
func TestAttentionReportsWhatNoOtherKindDoes(t *testing.T) {
	items := func(causes ...wire.AttentionCause) (all []attention.Item) {
		for _, c := range causes {
			all = append(all, attention.Item{Tenant: "main", IsDropped: c == "expired", AttentionItem: wire.AttentionItem{Cause: c, Operation: "charge", Count: 2}})
		}
		return all
	}
	for name, c := range map[string]struct {
		on       home.Names
		items    []attention.Item
		problems []monitor.Problem
		absent   []string
		err      error
		want     [2]int // after a minute, and an hour later
	}{
		"healthy":           {on: "attention"},
		"not subscribed":    {on: "unknown", items: items("failed"), absent: []string{"b"}},
		"only attention":    {on: "attention", items: items("failed", "unknown", "expired"), want: [2]int{3, 6}},
		"with other kinds":  {on: "attention unknown dropped", items: items("failed", "unknown", "expired"), want: [2]int{1, 2}},
		"one outage":        {on: "attention", items: items("failing", "retrying"), want: [2]int{1, 2}},
		"a node's warning":  {on: "attention", problems: []monitor.Problem{{Check: "backup", Message: "s3cr3t"}}, want: [2]int{1, 2}},
		"a standby is dead": {on: "attention", absent: []string{"b"}, want: [2]int{1, 1}},
		"a slow start":      {on: "attention", err: context.DeadlineExceeded, want: [2]int{0, 1}},
	} {
		tiertest.Bubble(t, func(t *testing.T) {
			w, posts, history := rehearsal.New(), 0, notificationHistory{}
			v := monitor.View{State: w.State, Now: w.At, Leads: true, ClockTrusted: true, Problems: c.problems,
				FindAttention: func(*aggregate.Caller) (attention.Report, error) { return attention.Report{Items: c.items}, c.err }}
			s := New(Config{Receivers: []home.NotifyConfig{{On: c.on}}, View: func() monitor.View { return v },
				Link: func(string) string { return "" }, AbsentNodes: func() []string { return c.absent }}).subscribers[0]
			r := &conditionReporter{post: func(_ context.Context, n *Notice) error {
				posts++
				if strings.Contains(n.Text, "s3cr3t") {
					t.Errorf("%s: text = %q, want no error text", name, n.Text)
				}
				return nil
			}}
			for i, period := range []time.Duration{time.Minute, time.Hour} {
				for range 12 {
					time.Sleep(period / 12)
					r.poll(t.Context(), s.currentConditions(), history)
				}
				if posts != c.want[i] {
					t.Errorf("%s: %d notifications after %s, want %d", name, posts, period, c.want[i])
				}
			}
		})
	}
}

// These kinds stand for an item, so they must have its remedy.
func TestOtherKindsHaveTheRemedy(t *testing.T) {
	w := rehearsal.New()
	w.Do(aggregate.RegisterOperation{Contract: rehearsal.Bill(4)})
	w.Do(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "bill", `{"account":"a","amount":900}`, "run", "s")).EffectID
	w.Do(w.Approve(rehearsal.Approver, id))
	w.Do(w.Claim(id))
	settled := w.Do(w.RateLimited(id)).Events[0]
	item := attention.Item{Tenant: "main", IsDropped: true, AttentionItem: wire.AttentionItem{Remedy: "effectd retry --operation bill"}}
	v := monitor.View{State: w.State, Now: w.At,
		FindAttention: func(*aggregate.Caller) (attention.Report, error) {
			return attention.Report{Items: []attention.Item{item}}, nil
		}}
	s := New(Config{Receivers: []home.NotifyConfig{{On: "unsent dropped"}}, View: func() monitor.View { return v }, Link: func(string) string { return "" },
		State: func() *aggregate.State { return w.State }, Now: func() events.Instant { return w.At }}).subscribers[0]
	if got, _ := s.noticeForEvent(&settled); got == nil || !strings.Contains(got.Text, "effectd retry "+string(id)) || !strings.Contains(got.Text, "new approvals") {
		t.Errorf("unsent = %+v, want a retry that needs new approvals", got)
	}
	if got := s.noticeForDropped(aggregate.DroppedSteps{Tenant: "main", Count: 1}); !strings.Contains(got.Text, item.Remedy) {
		t.Errorf("dropped = %q, want %q", got.Text, item.Remedy)
	}
}

// The kind "unknown" has reported the effect, but not that only an operator can now settle it.
func TestDeferredReturnIsReportedBesideUnknown(t *testing.T) {
	w := rehearsal.New()
	w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.Charge(9).Text + `secrets: [HOOK]
webhook:
  verify: {scheme: stripe, secret: HOOK}
  key: request.json.key
  rules: [{when: request.json.type == "returned", outcome: returned, provider_ref: request.json.id, cost: {usd_cents: request.json.fee}}]
`)})
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":9}`, "run", "s")).EffectID
	w.Do(w.Claim(id))
	w.Do(w.Report(id, events.OutcomeUnknown, nil))
	s := New(Config{Receivers: []home.NotifyConfig{{On: "attention unknown"}}}).subscribers[0]
	item := attention.Item{Tenant: "main", AttentionItem: wire.AttentionItem{Cause: wire.AttentionUnknown, Operation: "charge", Count: 1}}
	if !s.isItemReported(&monitor.View{State: w.State}, item, nil) {
		t.Error("the unknown effect gets a second notification, want one")
	}
	d := w.Do(aggregate.ReportWebhook{EffectID: id, Result: aggregate.Result{Outcome: events.OutcomeReturned, ProviderRef: "ch_1", Cost: events.Amounts{"usd_cents": 9},
		Evidence: events.Evidence{Source: aggregate.SourceWebhook, Rule: "webhook.rules[0]", At: w.At, SHA256: events.DigestBytes(nil),
			Named: events.Raw(`{"cost":{"usd_cents":9}}`)}}})
	if d.Refusal != nil || s.isItemReported(&monitor.View{State: w.State}, item, nil) {
		t.Errorf("the deferred return gets no notification (refusal: %v), want one", d.Refusal)
	}
}

func TestOneFullStoreDoesNotSuppressAnother(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		w, posts, history := rehearsal.New(), 0, notificationHistory{}
		v := monitor.View{State: w.State, Now: w.At, Leads: true, ClockTrusted: true}
		s := New(Config{Receivers: []home.NotifyConfig{{On: "attention"}}, View: func() monitor.View { return v },
			Link: func(string) string { return "" }}).subscribers[0]
		r := &conditionReporter{post: func(context.Context, *Notice) error { posts++; return nil }}
		var refusals monitor.Refusals
		for i, limit := range []string{"payload_bytes", "log_bytes"} {
			v.Limits = append(v.Limits, monitor.Limit{Name: limit, Used: 9, Bound: 10})
			for n := range 12 {
				refusals.Full(events.OperationName(limit), wire.NewError(wire.CapacityExhausted, fmt.Sprintf("%s is full; request %d", limit, n)))
				v.Problems = refusals.Problems()
				time.Sleep(pollInterval)
				r.poll(t.Context(), s.currentConditions(), history)
			}
			if want := 2 * (i + 1); posts != want {
				t.Errorf("%d notifications after %s has filled, want %d: %v", posts, limit, want, history)
			}
		}
	})
}

// Commands cannot connect to a node whose certificate has expired.
func TestServedCertificateIsNotifiedWithDateAndRemedy(t *testing.T) {
	w := rehearsal.New()
	s := New(Config{Receivers: []home.NotifyConfig{{On: "attention"}}, Link: func(string) string { return "" }}).subscribers[0]
	for _, left := range []time.Duration{time.Hour, -time.Hour} {
		v := monitor.View{State: w.State, Now: w.At, ClockTrusted: true, Certificate: w.At.Time().Add(left)}
		text := s.findingCondition(&v, v.LocalFindings()[0]).notice.Text
		if !strings.Contains(text, v.Certificate.UTC().Format(time.RFC3339)) || !strings.Contains(text, "renew it") || strings.Contains(text, "ledger status") {
			t.Errorf("text = %q, want the date and the remedy", text)
		}
	}
}
