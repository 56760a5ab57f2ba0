package projector

import (
	"bytes"
	"slices"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// wantKeptListLikeNodes compares all pages of a list by fields, and returns the node's items.
func wantKeptListLikeNodes(t *testing.T, q *Queries, c aggregate.Caller, l entrySlice, fields wire.FieldFilter) []*wire.Effect {
	t.Helper()
	shown := &[]string{wire.AnyField}
	want := readAllPages(t, q, c, wire.ListRequest{Fields: &fields, ShowFields: shown}, func() {})
	fold := replay.New(replay.AsOf(q.projection.now(q.projection.State())))
	fold.KeepCollected(fields)
	end := finishFold(t, fold, l)[0]
	var got []*wire.Effect
	for cursor, more := "", true; more; more = cursor != "" {
		page := end.List(replay.Part{Tenant: c.Tenant, Fields: &fields, ShowFields: shown}, events.EffectID(cursor), 3)
		got, cursor = append(got, page.Items...), page.Cursor
	}
	if len(got) != len(want) {
		t.Fatalf("the replay lists %d effects, want the node's %d", len(got), len(want))
	}
	for i := range want {
		if got, want := events.CanonicalOf(got[i]), events.CanonicalOf(want[i]); !bytes.Equal(got, want) {
			t.Errorf("item %d = %s, want %s", i, got, want)
		}
	}
	return want
}

func TestReplayListsKeptEffectsLikeNode(t *testing.T) {
	w := newFieldLedger(t)
	for range 4 {
		id := w.bill(producer, "sealed", `{"amount":5,"customer":"c1"}`)
		w.mustExecute(w.newClaimCommand(id))
		w.mustExecute(w.newReportCommand(id, events.OutcomeSucceeded))
	}
	w.bill(producer, "sealed", `{"amount":5,"customer":"c2"}`)
	w.collectAll()
	_, q := newPopulatedProjection(t, w)
	items := wantKeptListLikeNodes(t, q, operator, w.entries, wire.FieldFilter{"customer": {"c1"}})
	if len(items) != 4 || slices.ContainsFunc(items, func(x *wire.Effect) bool { return !x.Collected }) {
		t.Errorf("items = %s, want four collected effects", events.CanonicalOf(&wire.List[*wire.Effect]{Items: items}))
	}
}

func TestReplayListsKeptEffectsOfRandomLogs(t *testing.T) {
	seed, collected := tiertest.Seed(t), 0
	for i := uint64(0); collected < tiertest.Pick(5, 20, 50); i++ {
		if i == 500 {
			t.Fatalf("the walks have listed %d collected effects, want more", collected)
		}
		l := walkRandomly(seed+i, 400)
		p := projectWithCheckpoints(t, l)
		// The walk changes users and the policy, which must not hide anything from the node's reader.
		user, isKnown := p.State().User(rehearsal.Operator.Actor())
		if isKnown && !isRestricted(p.State(), user, "") {
			items := wantKeptListLikeNodes(t, NewQueries(p, l, fakeNode(0)), rehearsal.Operator, l, wire.FieldFilter{wire.AnyField: {"a"}})
			collected += len(slices.DeleteFunc(items, func(x *wire.Effect) bool { return !x.Collected }))
		}
	}
}

func TestReportForReaderOfLogIgnoresPolicy(t *testing.T) {
	w := newSimulatedLedger(t)
	w.createSettledEffect()
	w.mustExecute(aggregate.ChangePolicy{Text: `permit (principal in Role::"producer", action == Action::"commit", resource);`})
	p, q := newPopulatedProjection(t, w)
	if hidden := readAllReportPages(t, q, operator, wire.ReportRequest{}); len(hidden.Totals) > 0 {
		t.Fatalf("the operator's totals = %+v, want none", hidden.Totals)
	}
	got, err := p.Report(t.Context(), "main", wire.ReportRequest{})
	if err != nil || len(got.Totals) != 2 || got.Totals[1].Spent != 5 || len(got.Restricted) > 0 {
		t.Errorf("report = %+v, %v, want 5 cents without a restriction", got, err)
	}
}
