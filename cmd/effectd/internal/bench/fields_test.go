package bench

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events/wire"
)

// BenchmarkExposedFields settles the same requests in two ledgers, one of which exposes and therefore
// indexes five fields. Each iteration adds 2,000 effects to both. "ratio" compares their throughput, and
// "cpu-ratio" their effects per CPU second.
//
// The last ratio was 0.93.
func BenchmarkExposedFields(b *testing.B) {
	const turn, inFlight = 2000, 64
	var ledgers [2]*ledgerPipeline
	for i, exposes := range []string{"exposes: [account, amount, invoice, customer, currency]\n", ""} {
		file := strings.NewReplacer("memo: {type: string}", "invoice: {type: string}, customer: {type: string}, currency: {type: string}",
			"exposes: [account, amount]\n", exposes, "account/${payload.account}", "accounts").Replace(contract)
		l := openLedger(b, b.TempDir(), withStub(&ledgerPipeline{contract: file}))
		b.Cleanup(func() {
			if err := l.close(context.Background()); err != nil {
				b.Error(err)
			}
		})
		ledgers[i] = l
	}
	var elapsed, cpu [2]time.Duration
	rounds := 0
	for ; b.Loop(); rounds++ {
		for j := range ledgers {
			i := (rounds + j) % len(ledgers) // the order A B B A cancels a drift in the machine's speed
			began, spent := time.Now(), cpuTime(b)
			settleInvoices(b, workload{clients: ledgers[i].clients(), inFlight: inFlight, wait: wire.WaitTerminal, name: fmt.Sprint("round-", rounds)}, turn)
			elapsed[i], cpu[i] = elapsed[i]+time.Since(began), cpu[i]+cpuTime(b)-spent
		}
	}
	b.ReportMetric(float64(rounds*turn)/elapsed[0].Seconds(), "effects/s")
	b.ReportMetric(elapsed[1].Seconds()/elapsed[0].Seconds(), "ratio")
	b.ReportMetric(cpu[1].Seconds()/cpu[0].Seconds(), "cpu-ratio")
}

// settleInvoices settles effects with three values in random order, and two that all of them share.
func settleInvoices(b *testing.B, l workload, effects int64) {
	var group errgroup.Group
	var taken atomic.Int64
	for w := range l.inFlight {
		group.Go(func() error {
			for n := 0; taken.Add(1) <= effects; n++ {
				r := l.newRequest(w, n)
				account, invoice := uniqueAccountAndInvoice(*r.RunID, *r.CausalID)
				r.Payload = fmt.Appendf(nil, `{"account":%q,"amount":%d,"currency":"USD","customer":"cus_%s","invoice":%q}`,
					account, chargeAmount, invoice[len(invoice)-4:], invoice)
				e, err := l.clients[w%len(l.clients)].Submit(b.Context(), r)
				if err == nil {
					err = l.checkReply(&e)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		b.Fatal(err)
	}
}
