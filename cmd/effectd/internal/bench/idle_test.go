package bench

import (
	"context"
	"log/slog"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/natsserver"
)

const (
	idleSettleTime = 15 * time.Second // longer than `checkpoint_every`, so the last head is signed
	idleSampleTime = 20 * time.Second
)

// BenchmarkIdle reports how often an idle node wakes and how much it writes, after it has settled
// some effects. It then measures the node's NATS server alone, on the same streams. A wake-up is a
// context switch of any thread.
//
// The last result was 91 wake-ups a second for the node, and 71 for its server alone. Once the last head is signed
// and the stores have flushed, an idle node writes nothing.
func BenchmarkIdle(b *testing.B) {
	for b.Loop() {
		dir := b.TempDir()
		node, server := measureIdleNode(b, dir), measureIdleServer(b, dir)
		b.ReportMetric(node.wakeUps, "node-wakeups/s")
		b.ReportMetric(server.wakeUps, "server-wakeups/s")
		b.ReportMetric(node.wakeUps/server.wakeUps, "ratio")
		b.ReportMetric(node.blocks, "node-blocks-written/s")
		b.ReportMetric(0, "ns/op")
	}
}

// idleCost is the activity of the process in one second.
type idleCost struct{ wakeUps, blocks float64 }

func measureIdleNode(b *testing.B, dir string) idleCost {
	r := openLedger(b, dir, withStub(&ledgerPipeline{}))
	defer func() {
		if err := r.close(context.Background()); err != nil {
			b.Error(err)
		}
	}()
	settleEffects(b, r, 1, "idle", 100)
	return measureIdleProcess(b)
}

func measureIdleServer(b *testing.B, dir string) idleCost {
	h, err := home.Open(filepath.Join(dir, "data"), "")
	if err != nil {
		b.Fatal(err)
	}
	s, err := natsserver.Start(b.Context(), natsserver.Options{StoreDir: h.NATSDir(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		b.Fatal(err)
	}
	defer func() {
		if err := s.Shutdown(context.Background()); err != nil {
			b.Error(err)
		}
	}()
	return measureIdleProcess(b)
}

func measureIdleProcess(b *testing.B) idleCost {
	sampleAfter := func(d time.Duration) (u syscall.Rusage) {
		time.Sleep(d)
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			b.Fatal(err)
		}
		return u
	}
	before, after := sampleAfter(idleSettleTime), sampleAfter(idleSampleTime)
	return idleCost{
		wakeUps: float64(after.Nvcsw+after.Nivcsw-before.Nvcsw-before.Nivcsw) / idleSampleTime.Seconds(),
		blocks:  float64(after.Oublock-before.Oublock) / idleSampleTime.Seconds(),
	}
}
