package projector

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// memoryDenials has the denials of one producer.
type memoryDenials struct {
	all    []wire.Denial
	err    error
	onRead func()
}

func (m *memoryDenials) RefreshDenials(context.Context) error { return m.err }
func (m *memoryDenials) OnDenial(func(aggregate.Caller))      {}

func (m *memoryDenials) DenialsAfter(_ context.Context, _ aggregate.Caller, after DenialCursor, limit int) (DenialPage, error) {
	if read := m.onRead; read != nil {
		m.onRead = nil
		read()
	}
	after.Stream = 1
	page := DenialPage{Start: after, End: after}
	for _, d := range m.all[after.Seq:min(len(m.all), int(after.Seq)+limit)] {
		page.End.Seq++
		page.Denials = append(page.Denials, QueuedDenial{Denial: &d, Cursor: page.End, IsNewest: true})
	}
	page.IsCut = int(page.End.Seq) < len(m.all)
	return page, nil
}

// A followedLedger is a ledger with denials. All of its steps are in the run "r".
type followedLedger struct {
	*simulatedLedger
	memoryDenials
	p *Projection
	q *Queries
}

func newFollowedLedger(t *testing.T) *followedLedger {
	w := &followedLedger{simulatedLedger: newSimulatedLedger(t)}
	w.p, w.q = newPopulatedProjection(t, w.simulatedLedger)
	w.q.FollowDenials(&w.memoryDenials)
	return w
}

// submit starts the step's next attempt.
func (w *followedLedger) submit(step events.CausalID) events.EffectID {
	w.at = w.at.Add(time.Second)
	c := w.newPrepareCommand(producer, "charge", "root", "r", true).(aggregate.Prepare)
	c.Request.CausalID, c.Retry = &step, true
	c.RequestSHA256 = c.Request.Digest()
	return w.mustExecute(c)[0].EffectID
}

func (w *followedLedger) send(id events.EffectID, o events.Outcome) events.EffectID {
	w.at = w.at.Add(time.Second)
	w.mustExecute(w.newClaimCommand(id))
	report := w.newReportCommand(id, o).(aggregate.Report)
	if o == events.OutcomeNoEffect {
		report.Result.Reason = events.ReasonNotSent
	}
	w.mustExecute(report)
	return id
}

func (w *followedLedger) deny(step events.CausalID, d wire.Denial) {
	d.Tenant, d.Principal, d.RunID, d.CausalID, d.Time = producer.Tenant, producer.Principal, "r", step, w.at
	w.all = append(w.all, d)
}

func (w *followedLedger) read(t fataler, after string, limit int) *wire.Changes {
	mustApply(t, w.p, w.entries[w.p.State().Seq():]...)
	return readChanges(t, w.q, producer, after, limit)
}

// wantPage takes items as STEP:ADVICE, and denials as STEP!CODE, with "@" if they have an effect.
func wantPage(t *testing.T, page *wire.Changes, want string) {
	t.Helper()
	var got []string
	for _, e := range page.Items {
		got = append(got, fmt.Sprint(e.CausalID, ":", e.Advice))
		if e.Request != nil {
			got[len(got)-1] += "!" + string(e.Request.Code)
		}
	}
	for _, d := range page.Denied {
		got = append(got, fmt.Sprint(d.CausalID, "!", d.Code, strings.Repeat("@", min(1, len(d.EffectID)))))
	}
	if !slices.Equal(got, strings.Fields(want)) {
		t.Fatalf("page = %q, want %q", got, want)
	}
}

// A table that one loop updates ends with each step's last ending, wherever the pages are cut, and no denial
// follows a success that came after it (invariant P17).
func TestFollowerTableEndsRight(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newFollowedLedger(t)
		table, want, latest := map[string]string{}, map[string]string{}, map[string]events.EffectID{}
		cursor, retryDenied, wantRetryDenied := "", map[string]bool{}, map[string]bool{}
		follow := func() bool {
			limit := rapid.IntRange(1, 3).Draw(rt, "limit")
			page := w.read(rt, cursor, limit)
			if n := len(page.Items) + len(page.Denied); n > limit || page.DeniedIncomplete {
				rt.Fatalf("%d entries with denied_incomplete %v, want at most %d and a complete page", n, page.DeniedIncomplete, limit)
			}
			for _, e := range page.Items {
				if step, _, _ := strings.Cut(string(e.CausalID), "#"); e.LatestAttempt == "" {
					table[step], retryDenied[step] = string(e.Advice), false
				}
			}
			for _, d := range page.Denied {
				switch step := string(d.CausalID); {
				case d.EffectID != latest[step], want[step] == "done":
					rt.Fatalf("denial = %+v for a step that is %s, want none, or one with the effect %q", d, want[step], latest[step])
				case d.EffectID == "":
					table[step] = "denied"
				default:
					retryDenied[step] = true
				}
			}
			cursor = page.Cursor
			return !page.IsEmpty()
		}
		for range rapid.IntRange(1, 25).Draw(rt, "actions") {
			step := rapid.SampledFrom([]string{"a", "b", "c", "d"}).Draw(rt, "step")
			name := events.CausalID(step)
			switch action := rapid.IntRange(0, 4).Draw(rt, "action"); {
			case action == 0:
				follow()
			case action <= 2 && want[step] == "retry":
				w.deny(name, wire.Denial{Code: wire.InvalidRequest, Continues: latest[step]})
				wantRetryDenied[step] = true
			case action <= 2:
				w.deny(name, wire.Denial{Code: wire.UnknownTask})
				if latest[step] == "" {
					want[step] = "denied"
				}
			case want[step] == "done", w.state.Causal("main", "r", name+"#5") != nil:
			case action == 3:
				latest[step], want[step], wantRetryDenied[step] = w.send(w.submit(name), events.OutcomeNoEffect), "retry", false
			default:
				latest[step], want[step], wantRetryDenied[step] = w.send(w.submit(name), events.OutcomeSucceeded), "done", false
			}
		}
		for pages := 0; follow(); pages++ {
			if pages > 100 {
				rt.Fatal("no empty page after 100 pages")
			}
		}
		for step := range want {
			if table[step] != want[step] || retryDenied[step] != wantRetryDenied[step] {
				rt.Fatalf("%s = %q with a denied retry %v, want %q and %v", step, table[step], retryDenied[step], want[step], wantRetryDenied[step])
			}
		}
	})
}

func TestDenialsOfStepWithEffect(t *testing.T) {
	w := newFollowedLedger(t)
	paid, sending := w.send(w.submit("paid"), events.OutcomeSucceeded), w.submit("sending")
	failed := w.send(w.submit("retried"), events.OutcomeNoEffect)
	cursor := w.read(t, "", 10).Cursor
	w.deny("paid", wire.Denial{Code: wire.InvalidPayload})
	w.deny("paid", wire.Denial{Code: wire.BindingMismatch, Superseded: true})
	w.deny("paid", wire.Denial{Code: wire.InvalidRequest, Continues: paid})
	w.deny("paid", wire.Denial{Code: wire.BindingMismatch, LatestAttempt: paid})
	w.deny("sending", wire.Denial{Code: wire.InvalidRequest, Continues: sending, RetryOf: sending})
	w.deny("sending", wire.Denial{Code: wire.PolicyDenied, Continues: sending, Replaces: sending})
	w.deny("early", wire.Denial{Code: wire.InvalidRequest, Replaces: paid})
	retry := w.submit("retried") // it stands for an attempt that was admitted after its denial
	w.deny("retried", wire.Denial{Code: wire.BudgetExceeded, Continues: retry, RetryOf: failed, EffectID: retry})
	wantPage(t, w.read(t, cursor, 10),
		"retried#2:wait paid:done!binding_mismatch paid!invalid_request@ sending!invalid_request@ sending!policy_denied@ early!invalid_request")

	w.send(sending, events.OutcomeSucceeded)
	w.send(w.submit("early"), events.OutcomeSucceeded)
	wantPage(t, w.read(t, cursor, 10), "retried#2:wait sending:done early:done paid:done!binding_mismatch paid!invalid_request@ sending!policy_denied@")
}

// The log advances between the reading of a page's items and that of its denials.
func TestDenialFollowsItsStepsChange(t *testing.T) {
	w := newFollowedLedger(t)
	w.onRead = func() {
		id := w.send(w.submit("s"), events.OutcomeNoEffect)
		mustApply(t, w.p, w.entries[w.p.State().Seq():]...)
		w.deny("s", wire.Denial{Code: wire.InvalidRequest, Continues: id})
	}
	wantPage(t, w.read(t, "", 10), "s:retry s!invalid_request@")
}

func TestUnreadableDenialsAreNotSkipped(t *testing.T) {
	w := newFollowedLedger(t)
	w.deny("denied", wire.Denial{Code: wire.UnknownTask})
	w.submit("s")
	w.err = errors.New("no leader")
	page := w.read(t, "", 10)
	wantPage(t, page, "s:wait")
	if got := mustRefuse(t, w.q, producer, wire.EffectChanges, fmt.Sprintf(`{"after":%q}`, page.Cursor)); got.Code != wire.LedgerUnavailable {
		t.Errorf("a page without items: %v, want ledger_unavailable", got)
	}
	w.err = nil
	page = w.read(t, page.Cursor, 10)
	wantPage(t, page, "denied!unknown_task")

	w.mustExecute(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: "n1", Place: "restored"}, HistoryMissing: true, Since: w.at})
	for _, want := range []bool{true, false} {
		page = w.read(t, page.Cursor, 10)
		if page.DeniedIncomplete != want {
			t.Errorf("denied_incomplete = %v, want %v: only the first page after a gap has it", page.DeniedIncomplete, want)
		}
	}
}

// A node of version 0.10.0 may serve the next page of a format 8 log, so the cursor keeps its encoding.
func TestDenialsAppearFromFormat9(t *testing.T) {
	w := rehearsal.NewIn(8)
	w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "r", "s"))
	p := newTestProjection(t)
	mustApply(t, p, w.Entries...)
	q := NewQueries(p, nil, fakeNode(0))
	q.FollowDenials(&memoryDenials{all: []wire.Denial{{Tenant: "main", RunID: "r", CausalID: "denied", Code: wire.UnknownTask}}})
	page := readChanges(t, q, rehearsal.Producer, "", 10)
	cursor, _ := parseChangeCursor(page.Cursor, w.State.Head().LedgerID, rehearsal.Producer)
	if text := string(events.CanonicalOf(page)); strings.Contains(text, `"denied`) || cursor.denials != (DenialCursor{}) {
		t.Fatalf("page = %s with the cursor %+v, want nothing about denials", text, cursor)
	}
	w.Upgrade()
	mustApply(t, p, w.Entries[p.State().Seq():]...)
	wantPage(t, readChanges(t, q, rehearsal.Producer, page.Cursor, 10), "denied!unknown_task")
}

func TestCursorOfVersion010StaysValid(t *testing.T) {
	want := changeCursor{through: events.Position{Seq: 1041, Index: 3}, seq: 1042, digest: shortDigest{1, 2, 3, 4}}
	if got, refusal := parseChangeCursor("cAQIDBJIIkQgDIW-nw-tvClI", "01LEDGER", producer); got != want || refusal != nil {
		t.Errorf("cursor = %+v, %v, want %+v", got, refusal, want)
	}
}

// Evidence about an earlier attempt changes the advice of the latest, which a producer's table has.
func TestChangeOfEarlierAttemptListsLatest(t *testing.T) {
	w := newFollowedLedger(t)
	first := w.send(w.submit("s"), events.OutcomeNoEffect)
	w.send(w.submit("s"), events.OutcomeNoEffect)
	page := w.read(t, "", 10)
	wantPage(t, page, "s:retry s#2:retry")

	w.submit("other")
	w.mustExecute(w.newReportCommand(first, events.OutcomeSucceeded))
	wantPage(t, w.read(t, page.Cursor, 10), "other:wait s:ask_operator s#2:ask_operator")
	for _, limit := range []int{1, 2} {
		cut := w.read(t, page.Cursor, limit)
		wantPage(t, cut, "other:wait")
		wantPage(t, w.read(t, cut.Cursor, limit), "s:ask_operator s#2:ask_operator")
	}
}
