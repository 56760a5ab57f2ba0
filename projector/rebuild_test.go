package projector

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/feed"
)

// BenchmarkRebuild measures how long it takes to rebuild a projection from a log on an embedded
// server. For comparison, it measures three baselines in the same loop:
//
//	consumed   receiving the log with a default ordered consumer, and ignoring the messages
//	checked    reading and decoding every entry, and verifying its encoding and hash chain
//	published  publishing one event-sized message per event to a stream configured like the feed
//
// It reports the events per second and the CPU time per event for each measurement. It also reports
// the speed of the rebuild relative to the first two baselines, and the peak heap size, which
// includes the server. Set EFFECTD_REBUILD_EVENTS to change the number of events in the log
// (default 200,000).
//
// On 2 Xeon cores at 2 GHz, it rebuilt 17,400 events a second, with a heap of 207 MiB.
func BenchmarkRebuild(b *testing.B) {
	size, err := strconv.Atoi(os.Getenv("EFFECTD_REBUILD_EVENTS"))
	if err != nil {
		size = 200_000
	}
	js := startJetStream(b)
	written := writeWorkloadLog(b, js, size, 7500)
	of, err := attachLog(b, js).Status(b.Context())
	if err != nil {
		b.Fatal(err)
	}
	var consumed, checked, published, rebuilt timeUsage
	var heap uint64
	for b.Loop() {
		consumed.measure(func() { consume(b, js, written) })
		checked.measure(func() { readAll(b, js, written) })
		published.measure(func() { publish(b, js, size, of.Bytes/uint64(size)) })
		heap = max(heap, measurePeakHeap(func() { rebuilt.measure(func() { rebuild(b, js, written) }) }))
	}
	for name, c := range map[string]timeUsage{"consumed": consumed, "checked": checked, "published": published, "rebuilt": rebuilt} {
		b.ReportMetric(float64(size*b.N)/c.time.Seconds(), name+"/s")
		b.ReportMetric(c.busy.Seconds()*1e6/float64(size*b.N), name+"-cpu-µs")
	}
	b.ReportMetric(consumed.time.Seconds()/rebuilt.time.Seconds(), "of-consumed")
	b.ReportMetric(checked.time.Seconds()/rebuilt.time.Seconds(), "of-checked")
	b.ReportMetric(float64(heap)/(1<<20), "heap-MiB")
}

// timeUsage accumulates the wall-clock time and CPU time that a piece of work takes. CPU time is
// less affected by other programs on the machine.
type timeUsage struct{ time, busy time.Duration }

func (c *timeUsage) measure(f func()) {
	began, used := time.Now(), cpuTime()
	f()
	c.time += time.Since(began)
	c.busy += cpuTime() - used
}

func rebuild(tb testing.TB, js jetstream.JetStream, last uint64) {
	p := mustOpen(tb, tb.TempDir(), nil)
	if err := p.CatchUp(tb.Context(), attachLog(tb, js), nil); err != nil {
		tb.Fatal(err)
	}
	mustClose(tb, p)
	if p.State().Seq() != last {
		tb.Fatalf("at entry %d of %d", p.State().Seq(), last)
	}
}

// Rebuilding in batches from a real server produces the same rows as applying the entries one by
// one, even if some effects have been collected (invariant P2).
func TestRebuildMatchesIncrementalApply(t *testing.T) {
	js := startJetStream(t)
	written := writeWorkloadLog(t, js, 3000, 250)
	log := attachLog(t, js)
	followed, rebuilt, gathered := newTestProjection(t), newTestProjection(t), newTestProjection(t)
	for next := uint64(1); next <= written; next++ {
		entries, err := log.Read(t.Context(), next, 1)
		if err != nil {
			t.Fatal(err)
		}
		mustApply(t, followed, entries...)
	}
	if err := rebuilt.CatchUp(t.Context(), log, nil); err != nil {
		t.Fatal(err)
	}
	if rebuilt.State().Seq() != written || mustDigest(t, rebuilt) != mustDigest(t, followed) {
		t.Errorf("entry %d of %d: the rows differ", rebuilt.State().Seq(), written)
	}
	// The rows must also match when they are ingested as sstables, which is what happens when the
	// log is long.
	gathered.catchingUp.Store(true)
	gathered.window = 32 << 10
	for next := uint64(1); next <= written; next = gathered.State().Seq() + 1 {
		entries, err := log.Read(t.Context(), next, 8)
		if err != nil {
			t.Fatal(err)
		}
		if err := gathered.ApplyMany(t.Context(), entries); err != nil {
			t.Fatal(err)
		}
		gathered.drainBacklog()
	}
	if mustDigest(t, gathered) != mustDigest(t, followed) {
		t.Error("the rows differ when they are ingested as tables")
	}
	if tables := gathered.db.Metrics().Ingest.Count; tables < 4 {
		t.Errorf("the store ingested tables %d times", tables)
	}
}

// startJetStream starts an in-process server with a temporary store.
func startJetStream(tb testing.TB) jetstream.JetStream {
	srv := testkit.StartNATS(tb, &server.Options{ServerName: "test", DontListen: true, JetStream: true, StoreDir: tb.TempDir(), JetStreamMaxStore: 8 << 30, JetStreamMaxMemory: 64 << 20})
	return srv.ConnectJetStream()
}

// writeWorkloadLog writes a log of at least `size` events, and returns the sequence number of its
// last entry. Whenever there are more than `live` effects, it collects the terminal ones.
func writeWorkloadLog(tb testing.TB, js jetstream.JetStream, size, live int) uint64 {
	log, err := eventlog.Create(tb.Context(), js, eventlog.Config{LedgerID: rehearsal.LedgerID, MaxBytes: 4 << 30})
	if err != nil {
		tb.Fatal(err)
	}
	w := rehearsal.New()
	written := 0
	do := func(commands ...aggregate.Command) (made []events.EffectID) {
		for _, d := range w.Batch(commands...) {
			if d.Refusal != nil {
				tb.Fatal(d.Refusal)
			}
			made = append(made, d.EffectID)
		}
		for _, e := range w.Entries {
			written += len(e.Events)
			if err := log.Append(tb.Context(), e); err != nil {
				tb.Fatal(err)
			}
		}
		w.Entries = nil
		return made
	}
	do()
	const together, pause = 32, 30 * time.Second
	rounds := live / together // number of loop iterations needed to create `live` effects
	shared := max(rounds/15, 1)
	for round := 0; written < size; round++ {
		if round%shared == 0 {
			task := w.OpenTask(rehearsal.Operator, events.TaskID(fmt.Sprint("task-", round)), "", events.Amounts{"effects": 100_000}, rehearsal.Producer)
			task.ExpiresAt = w.At.Add(time.Duration(rounds/2) * pause)
			do(task)
		}
		var ask, claim, report []aggregate.Command
		for i := range together {
			r := rehearsal.Submit(rehearsal.Producer, "note", `{"account":"account-1"}`, events.RunID(fmt.Sprint("run-", round)), events.CausalID(fmt.Sprint(i))).Request
			r.TaskID = events.TaskID(fmt.Sprint("task-", round-round%shared))
			c := rehearsal.PrepareAs(rehearsal.Producer, r)
			c.Admit = true
			ask = append(ask, c)
		}
		ids := do(ask...)
		for _, id := range ids {
			claim = append(claim, w.Claim(id))
		}
		do(claim...)
		for _, id := range ids {
			report = append(report, w.Report(id, events.OutcomeSucceeded, nil))
		}
		do(report...)
		w.Tick(pause)
		for w.State.EffectCount() > live {
			do(aggregate.Collect{Limit: 256})
		}
	}
	return w.State.Seq()
}

// cpuTime returns the CPU time that this process has used.
func cpuTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func attachLog(tb testing.TB, js jetstream.JetStream) *eventlog.Stream {
	log, err := eventlog.Attach(tb.Context(), js, eventlog.Config{LedgerID: rehearsal.LedgerID})
	if err != nil {
		tb.Fatal(err)
	}
	return log
}

// readAll reads every entry in order.
func readAll(tb testing.TB, js jetstream.JetStream, last uint64) {
	log := attachLog(tb, js)
	for next := uint64(1); next <= last; {
		entries, err := log.Read(tb.Context(), next, 0)
		if err != nil {
			tb.Fatal(err)
		}
		next += uint64(len(entries))
	}
}

// consume receives every message of the log in order, and ignores its contents.
func consume(tb testing.TB, js jetstream.JetStream, last uint64) {
	c, err := js.OrderedConsumer(tb.Context(), wire.LogStream, jetstream.OrderedConsumerConfig{})
	if err != nil {
		tb.Fatal(err)
	}
	messages, err := c.Messages()
	if err != nil {
		tb.Fatal(err)
	}
	defer messages.Stop()
	for range last {
		if _, err := messages.Next(); err != nil {
			tb.Fatal(err)
		}
	}
}

// publish writes `count` messages of the given size to a new stream that is configured like the
// feed. It requests an acknowledgement only for every 512th message, and continues publishing while
// that acknowledgement is outstanding.
func publish(tb testing.TB, js jetstream.JetStream, count int, bytes uint64) {
	cfg := feed.Config{LedgerID: rehearsal.LedgerID}.StreamConfig("measured")
	if _, err := js.CreateStream(tb.Context(), cfg); err != nil {
		tb.Fatal(err)
	}
	body := make([]byte, bytes)
	const subject, together = wire.FeedPrefix + "main.note.settled", 512
	var before jetstream.PubAckFuture
	for n := 1; n <= count; n++ {
		if n%together != 0 && n != count {
			if err := js.Conn().Publish(subject, body); err != nil {
				tb.Fatal(err)
			}
			continue
		}
		future, err := js.PublishAsync(subject, body)
		if err != nil {
			tb.Fatal(err)
		}
		if before != nil {
			awaitPubAck(tb, before)
		}
		before = future
	}
	if last := awaitPubAck(tb, before); last != uint64(count) {
		tb.Fatalf("%d of %d messages are stored", last, count)
	}
	if err := js.DeleteStream(tb.Context(), cfg.Name); err != nil {
		tb.Fatal(err)
	}
}

func awaitPubAck(tb testing.TB, future jetstream.PubAckFuture) uint64 {
	select {
	case ack := <-future.Ok():
		return ack.Sequence
	case err := <-future.Err():
		tb.Fatal(err)
	case <-time.After(time.Minute):
		tb.Fatal("timed out waiting for an acknowledgement")
	}
	return 0
}

// measurePeakHeap returns the peak heap size while f runs, with the GC settings of `effectd
// rebuild`.
func measurePeakHeap(f func()) uint64 {
	defer debug.SetGCPercent(debug.SetGCPercent(200))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(192 << 20))
	runtime.GC()
	var peak atomic.Uint64
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				var m runtime.MemStats
				runtime.ReadMemStats(&m)
				peak.Store(max(peak.Load(), m.HeapInuse))
			}
		}
	}()
	f()
	cancel()
	<-done
	return peak.Load()
}

// A catch-up stores the effects of a ledger that retains many long before their rows fill a window,
// because their records cannot be evicted until then.
func TestCatchUpStoresRetainedEffectsEarly(t *testing.T) {
	w := newSimulatedLedger(t)
	w.appendAdmissionEntries(4, 10)
	p := newTestProjection(t)
	p.catchingUp.Store(true)
	p.windowEffects = 20
	for _, c := range []struct {
		entries, fewEffects int
		wantStored          bool
	}{{len(w.entries) - 3, 0, false}, {2, 30, false}, {1, 30, true}} {
		p.fewEffects = c.fewEffects
		mustApply(t, p, w.entries[p.State().Seq():][:c.entries]...)
		p.drainBacklog()
		if stored := p.stored.Seq() > 0; stored != c.wantStored {
			t.Errorf("with %d effects, stored = %v, want %v", p.State().EffectCount(), stored, c.wantStored)
		}
	}
}
