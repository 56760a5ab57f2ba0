package batch

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/events/wire"
)

func cpuTimeOf(f func()) time.Duration {
	now := func() time.Duration {
		var u syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // fails only for invalid arguments
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	began := now()
	f()
	return now() - began
}

// supplierRows have one amount and few invoice numbers, which is the worst case for a comparison of pairs.
func supplierRows(n int, month string) (rows []*row, text string) {
	var all strings.Builder
	for i := range n {
		supplier, invoice := fmt.Sprintf("Müller & Söhne %d GmbH", i/10), fmt.Sprintf("RE-%s-%d", month, i%10)
		rows = append(rows, &row{step: supplier + "/" + invoice, key: strings.ToLower(supplier + "/" + invoice), cost: cost{500}})
		fmt.Fprintf(&all, "%s;%s;5\n", supplier, invoice)
	}
	return rows, supplierHead + all.String()
}

// compareSpellings runs only the search for respellings, against a history of the same size.
func compareSpellings(n int) time.Duration {
	rows, _ := supplierRows(n, "02")
	history, _ := supplierRows(n, "01")
	unique := &wire.Unique{Key: "${payload.memo}/${payload.invoice}"}
	p := &Plan{terms: &terms{Operation: wire.Operation{Name: "pay", Unique: unique}}, rows: rows, stepColumns: []int{0, 1}}
	inRun("suppliers")(&p.options)
	return cpuTimeOf(func() {
		s := newRespellings(p)
		for _, r := range history {
			s.add(&attempt{operation: "pay", step: r.step, key: r.key, cost: r.cost, advice: wire.AdviceDone})
		}
		s.findTwins()
	})
}

// BenchmarkRespellings measures the CPU time of the search for respellings, and compares it with that of
// a whole run of 10,000 rows, including the node. Run it with -benchtime 1x.
func BenchmarkRespellings(b *testing.B) {
	const rows = 10_000
	f := start(b, "limits: {profile: service}\n", "exposes: [invoice, amount]",
		"exposes: [invoice, amount, memo]\nunique: {key: '${payload.memo}/${payload.invoice}'}")
	_, text := supplierRows(rows, "02")
	run := cpuTimeOf(func() { f.submit(text, fmt.Sprint("done:", rows), bySupplier) })
	search := compareSpellings(rows)
	b.ReportMetric(run.Seconds(), "run-cpu-s")
	b.ReportMetric(search.Seconds(), "search-cpu-s")
	b.ReportMetric(compareSpellings(10*rows).Seconds(), "tenfold-cpu-s")
	b.ReportMetric(1-search.Seconds()/run.Seconds(), "of-speed")
}
