package clustertest

import (
	"cmp"
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
)

// BenchmarkOnceOnSlowNetwork compares lone calls of `once` with those of the program in EFFECTD_BENCH_OLD, in
// alternating rounds. Each program has two nodes on its own three servers, which are 40 ms apart.
func BenchmarkOnceOnSlowNetwork(b *testing.B) {
	old := os.Getenv("EFFECTD_BENCH_OLD")
	if old == "" {
		b.Skip("needs EFFECTD_BENCH_OLD")
	}
	b.Setenv("EFFECTD_BENCH_ROUND_TRIP", cmp.Or(os.Getenv("EFFECTD_BENCH_ROUND_TRIP"), "40ms"))
	ledgers := [2]*programLedger{newProgramLedger(b), newProgramLedger(b)}
	ledgers[0].program = old
	producers := [2]*client.Client{ledgers[0].serveCalls(), ledgers[1].serveCalls()}
	time.Sleep(settleTime)
	const rounds, calls = 8, 10
	for _, operation := range []string{"plain", "protected"} {
		var elapsed [2]time.Duration
		for round := range rounds {
			for turn := range producers {
				i, began := (round+turn)%2, time.Now()
				for range calls {
					_, err := client.Once(b.Context(), operation, rand.Text(), map[string]int{"cents": 1400},
						func(context.Context) (string, error) { return "re_1", nil }, client.WithClient(producers[i]), client.WithTask("shop"))
					testnode.Must(b, err)
				}
				elapsed[i] += time.Since(began)
			}
		}
		b.ReportMetric(elapsed[1].Seconds()*1000/(rounds*calls), operation+"-ms")
		b.ReportMetric(float64(elapsed[0])/float64(elapsed[1]), operation+"-ratio")
	}
}

// serveCalls starts a cluster with the operations "plain" and "protected", and returns a producer on the leader's server.
func (l *programLedger) serveCalls() *client.Client {
	servers := testnode.NewCluster(l.b, l.begin(), testnode.ClusterOptions{})
	l.WriteFile("operations/plain.yaml", "{name: plain, version: 1, payload: plain, adapter: {kind: caller}}")
	l.WriteFile("operations/protected.yaml", "{name: protected, version: 1, payload: protected, adapter: {kind: caller}}")
	l.serveTwoNodes(servers.URL(0), servers.URL(1))
	testnode.MustOpenTask(l, l.connect(servers.URL(0), "operator"), testnode.NewTaskOpenRequest("shop", 1_000_000))
	return l.connect(servers.URL(0), "producer")
}

func (l *programLedger) connect(url string, who events.Principal) *client.Client {
	c, err := client.Dial(url, filepath.Join(l.Dir, "keys", string(who)+".nk"), "main", who)
	testnode.Must(l, err)
	l.Cleanup(c.Close)
	return c
}
