package words

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func cents(n int64) events.Amounts { return events.Amounts{"usd_cents": n} }

func TestForecastOfAFee(t *testing.T) {
	paid := wire.Effect{State: wire.StateSettled, BusinessKey: "invoice/7", Charged: cents(100)}
	unknown := wire.Effect{State: wire.StateUnknown, BusinessKey: "invoice/7", MaxCost: cents(100)}
	returned := wire.Effect{State: wire.StateSettled, BusinessKey: "invoice/7", Charged: cents(3), Undone: true}
	for _, c := range []struct {
		name     string
		effect   wire.Effect
		cost     int64
		releases bool
		want     string
	}{
		{"a fee", paid, 3, true, "is released"},
		{"the whole charge", paid, 100, true, "cannot be released"},
		{"more than the charge", paid, 101, true, "cannot be released"},
		{"a fee of an unknown effect", unknown, 3, true, "is released"},
		{"the maximum of an unknown effect", unknown, 100, true, "cannot be released"},
		{"a higher fee", returned, 5, true, "is released"},
		{"it stands after all", returned, 100, false, "is held again"},
	} {
		f := ForecastCorrection(&c.effect, cents(c.cost), c.releases)
		if !strings.HasPrefix(f.Key, c.want) || f.After["usd_cents"] != c.cost {
			t.Errorf("%s: the key %q at %v, want %q at %d", c.name, f.Key, f.After, c.want, c.cost)
		}
	}
}

func TestOnlyAReleaseCorrectsAnUnknownEffect(t *testing.T) {
	x := &wire.Effect{State: wire.StateUnknown, Operation: "pay"}
	for _, releases := range []bool{false, true} {
		if _, refusal := CheckCorrection(x, wire.CorrectRequest{ReleaseKey: releases}); (refusal == nil) != releases {
			t.Errorf("release_key = %t: refusal = %v, want one only without the release", releases, refusal)
		}
	}
}

func TestRetryThatMeetsAnUnknownAttemptIsNoSuccess(t *testing.T) {
	x := &wire.Effect{EffectID: "later", State: wire.StateUnknown, Advice: wire.AdviceWait, Fate: wire.FateUnknown, Repeat: true}
	if refusal := CheckRetried(x); refusal == nil || !strings.Contains(refusal.Message, "later, which is unknown") {
		t.Errorf("refusal = %v, want one that names the unknown attempt", refusal)
	}
}

func TestEveryWaitForANodeNamesAWayWithoutIt(t *testing.T) {
	for _, o := range []wire.QueryOutlook{{Node: "a"}, {Node: "a", Automatic: true}, {Node: "a", Automatic: true, At: 1}} {
		if got := describeWaitForQuery(o); !strings.HasSuffix(got, "settle the outcome") {
			t.Errorf("%+v: wait = %q, want a settlement as the way without the node", o, got)
		}
	}
}
