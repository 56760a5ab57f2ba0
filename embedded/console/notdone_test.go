package console_test

import (
	"cmp"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// dropPayments prepares payments of USD 12.50 that expire without being admitted.
func (f *fixture) dropPayments(n int) {
	f.Helper()
	workers := min(n, 64)
	var all sync.WaitGroup
	for worker := range workers {
		all.Go(func() {
			var x wire.Effect
			var err error
			for i := worker; i < n && err == nil; i += workers {
				run, step := events.RunID("dropped"), events.CausalID(fmt.Sprint(i))
				x, err = f.producer.Prepare(f.Context(), wire.PrepareRequest{TaskID: "shop", Operation: "charge", ExpiresInMS: 50,
					Payload: events.CanonicalOf(map[string]any{"account": fmt.Sprint("supplier-", i), "amount": 1250}), SealedContext: wire.SealedContext{RunID: &run, CausalID: &step}})
			}
			if err == nil {
				_, err = f.producer.Get(f.Context(), wire.GetRequest{EffectID: x.EffectID, Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
			}
			if err != nil {
				f.Error(err)
			}
		})
	}
	all.Wait()
}

func TestDroppedStepsNeedAttentionUntilRevoked(t *testing.T) {
	t.Parallel()
	w := newFixture(t, func(w *fixture) { w.policy += hideFromApproversPolicy })
	w.pay("shop", "r", "paid", "alice", 100)
	w.dropPayments(3)
	b := w.newSignedInBrowser("operator")
	b.assertPage("/effects?cause=expired&operation=charge", "3 effects", "!account/alice")
	b.assertPage("/retry?cause=expired", "Nothing to do", "Left out: 3 steps, USD 37.50", "only prepared it")
	b.assertPage("/", "charge: 3 expired, USD 37.50", "3 steps were dropped, USD 37.50", `href="/effects?not_done=dropped"`, "!Nothing needs you")
	w.newSignedInBrowser("approver").assertPage("/", "steps were dropped that you may not", "!37.50", "!supplier")
	b.assertPage("/effects?not_done=dropped&sort=-amount", "3 effects", "USD 12.50", "Dropped: expired", "another step may have done the same work", "!account/alice")
	if got := readColumn(t, b.mustGetPage("/effects.csv?not_done=1&search=supplier-1"), "not_done"); !slices.Equal(got, []string{"expired"}) {
		t.Errorf("not_done in the export = %q, want one expired step", got)
	}
	b.post("/act", url.Values{"token": {b.csrfToken()}, "do": {"revoke"}, "all": {"1"}, "sure": {"1"}, "not_done": {"dropped"}, "reason": {"paid by hand"}})
	b.assertPage("/", "Nothing needs you")
}

func TestDroppedStepsAreNotified(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	m := newMailroom(t)
	w := newFixture(t, func(w *fixture) { w.config += "notify: {url: '" + m.URL + "/all', on: [dropped], details: true}\n" })
	w.dropPayments(20)
	if got := m.await("all", wire.Effect{}, "20 steps were dropped"); got.On != home.NotifyDropped || got.Amount != "USD 250.00" {
		t.Errorf("message = %+v, want one of the kind dropped, for USD 250.00", got)
	}
}

// BenchmarkDroppedPages measures the pages about 100,000 dropped steps.
func BenchmarkDroppedPages(b *testing.B) { benchmarkUnfinishedPages(b, 100) }

// BenchmarkAttentionPages measures them when 10,000 of 100,000 effects need attention.
func BenchmarkAttentionPages(b *testing.B) { benchmarkUnfinishedPages(b, 10) }

// EFFECTD_BENCH_EFFECTS changes the number of effects.
func benchmarkUnfinishedPages(b *testing.B, percentDropped int) {
	size, err := strconv.Atoi(cmp.Or(os.Getenv("EFFECTD_BENCH_EFFECTS"), "100000"))
	if err != nil {
		b.Fatal(err)
	}
	// An expired effect counts as prepared until a sweep has recorded the expiry.
	config := fmt.Sprintf("limits: {profile: service, log_bytes: 8GiB, prepared_per_principal: %d}\n", size)
	w := newFixture(b, func(w *fixture) { w.config = config })
	dropped := size * percentDropped / 100
	w.dropPayments(dropped)
	w.submitPaymentBurst("paid", size-dropped, time.Hour)
	user := w.newSignedInBrowser("operator")
	user.assertPage("/", fmt.Sprintf("charge: %d expired", dropped))
	for _, page := range []struct{ name, path string }{{"needs", "/"}, {"list", "/effects?not_done=1"}, {"item", "/effects?cause=expired"}, {"confirm", "/dismiss?cause=expired"}} {
		b.Run(page.name, func(b *testing.B) {
			began := w.cpuTime()
			for b.Loop() {
				user.mustGetPage(page.path)
			}
			b.ReportMetric(float64(w.cpuTime()-began)/float64(time.Millisecond)/float64(b.N), "cpu-ms/op")
			var u syscall.Rusage
			if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err == nil {
				b.ReportMetric(float64(u.Maxrss>>10), "peak-MiB")
			}
		})
	}
}
