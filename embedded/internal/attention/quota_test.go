package attention

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func (w *ledger) setQuota(n int64) {
	limits := w.State.Head().Limits
	limits.PreparedPerPrincipal = n
	w.do(aggregate.ChangeLimits{Limits: limits})
}

func TestFullQuotaIsReportedUntilItIsFreed(t *testing.T) {
	w := newLedger(t)
	w.setQuota(2)
	w.do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t",
		Limits: &[]events.TaskLimit{{Unit: "usd_cents", Max: 1, Window: "60s", Per: events.PerResource}}}))
	var ids []events.EffectID
	for _, step := range []events.CausalID{"1", "2"} {
		ids = append(ids, w.Do(rehearsal.Submit(rehearsal.Producer, "bill", `{"account":"ann lee","amount":9}`, "run", step)).EffectID)
	}
	w.Tick(aggregate.AttentionGrace)
	const remedy = "effectd revoke --state permitted --operation bill --principal producer --task t --resource 'account/ann lee'"
	items := w.report(Sources{}, &rehearsal.Operator).Items
	if len(items) != 1 || items[0].Count != 2 || items[0].Remedy != remedy || strings.Contains(fmt.Sprint(items), "retry") {
		t.Errorf("items = %+v, want one for the limit and the quota, with only the remedy %q", items, remedy)
	}
	if got := w.report(Sources{}, nil).Items; len(got) != 1 || strings.Contains(fmt.Sprint(got), "ann lee") {
		t.Errorf("items for notifications = %+v, want one without the resource", got)
	}
	w.do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Limits: &[]events.TaskLimit{}}))
	if got := fmt.Sprint(w.report(Sources{}, &rehearsal.Operator).Items); !strings.Contains(got, "there is room again") {
		t.Errorf("without the limit, items = %s, want them to say that the effects fit", got)
	}
	for _, id := range ids {
		w.do(aggregate.Dismiss{Caller: rehearsal.Operator, EffectID: id, Reason: "a loop"})
	}
	if got := w.item(); got.Remedy != remedy {
		t.Errorf("after a dismissal, item = %+v, want the full quota", got)
	}
	w.do(aggregate.ChangePolicy{Text: rehearsal.BillPolicy + `forbid(principal, action == Action::"observe", resource);`})
	if got := w.report(Sources{}, &rehearsal.Operator); len(got.Items) > 0 || !got.Restricted {
		t.Errorf("report = %+v, want only a mark for hidden work", got)
	}
	w.do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: ids[0]})
	if got := w.report(Sources{}, nil).Items; len(got) > 0 {
		t.Errorf("items = %+v, want none once the quota has room", got)
	}
}

func TestFullQuotaCountsNoEffectTwice(t *testing.T) {
	w := newLedger(t)
	w.setQuota(1)
	w.exceedLimit(events.TaskLimit{})
	w.Tick(aggregate.AttentionGrace)
	items := w.report(Sources{}, &rehearsal.Operator).Items
	if len(items) != 2 || items[0].Count != 1 || !items[0].IsRunnable || items[1].Cause != causeQuota || items[1].Count != 0 {
		t.Errorf("items = %+v, want the effect with its retry, and the quota without a count", items)
	}
}

func TestStoppedQueueNamesItsCause(t *testing.T) {
	for want, cause := range map[string]func(*ledger, *Sources, *intake.Undecided){
		"in task t awaiting approval": func(w *ledger, _ *Sources, _ *intake.Undecided) {
			w.register(8, "keep_trying: true\n")
			w.submit(101)
			w.setQuota(1)
			w.do(aggregate.Pause{Caller: rehearsal.Operator, Scope: wire.PauseScope{TaskID: "t"}, Reason: "it does not stop the queue"})
		},
		"log_bytes": func(_ *ledger, x *Sources, _ *intake.Undecided) { x.LowStorage = "log_bytes" },
		"is being sent": func(w *ledger, _ *Sources, r *intake.Undecided) {
			w.do(w.Claim(w.submit(9)))
			r.RunID, r.CausalID, r.IsCorrection = "run", "1", true
		},
		"operation bill is paused": func(w *ledger, _ *Sources, r *intake.Undecided) {
			w.register(8, "keep_trying: true\n")
			w.do(aggregate.Pause{Caller: rehearsal.Operator, Scope: wire.PauseScope{Operation: "bill"}, Reason: "check"})
			r.Version = 4
		},
	} {
		w, x, watch := newLedger(t), Sources{}, &QueueWatch{}
		first := intake.Undecided{Caller: rehearsal.Producer, Seq: 1, QueuedAt: w.At, Operation: "bill", TaskID: "t"}
		second := first
		second.Seq = 2
		cause(w, &x, &first)
		for range 2 {
			w.Tick(40 * time.Second)
			x.Stuck, _ = watch.Stuck(t.Context(), fakeQueue{first, second}, w.State, w.At)
		}
		if got := w.report(x, &rehearsal.Operator).Items; len(got) == 0 || got[0].Cause != wire.AttentionQueued || !strings.Contains(got[0].Message, want) {
			t.Errorf("items = %+v, want a stopped queue with %q", got, want)
		}
	}
}
