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
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/feed"
)

// BenchmarkRebuild folds a projection from nothing, from the log on a real embedded
// server, and measures beside it, in turns, what bounds it:
//
//	consumed   an ordered consumer with the defaults of the library, which looks at no message
//	checked    a read that decodes every entry and checks its form and chain
//	published  a message for each event, as large as one, into a stream like that of the feed
//
// For each it reports events/s and the processor time of an event; then the ratios of the
// speed of the rebuild to the first two, and the most that the heap holds, the server's
// part in it. EFFECTD_REBUILD_EVENTS is the size of the log: 200,000 by default.
func BenchmarkRebuild(b *testing.B) {
	size, err := strconv.Atoi(os.Getenv("EFFECTD_REBUILD_EVENTS"))
	if err != nil {
		size = 200_000
	}
	js := jetStream(b)
	written := busyLog(b, js, size, 7500)
	of, err := attach(b, js).Status(b.Context())
	if err != nil {
		b.Fatal(err)
	}
	var consumed, checked, published, rebuilt cost
	var heap uint64
	for b.Loop() {
		consumed.add(func() { consume(b, js, written) })
		checked.add(func() { readAll(b, js, written) })
		published.add(func() { publish(b, js, size, of.Bytes/uint64(size)) })
		heap = max(heap, heapOf(func() { rebuilt.add(func() { rebuild(b, js, written) }) }))
	}
	for name, c := range map[string]cost{"consumed": consumed, "checked": checked, "published": published, "rebuilt": rebuilt} {
		b.ReportMetric(float64(size*b.N)/c.time.Seconds(), name+"/s")
		b.ReportMetric(c.busy.Seconds()*1e6/float64(size*b.N), name+"-cpu-µs")
	}
	b.ReportMetric(consumed.time.Seconds()/rebuilt.time.Seconds(), "of-consumed")
	b.ReportMetric(checked.time.Seconds()/rebuilt.time.Seconds(), "of-checked")
	b.ReportMetric(float64(heap)/(1<<20), "heap-MiB")
}

// cost is what something took: time, and that of the processor, which other programs on
// the machine change less.
type cost struct{ time, busy time.Duration }

func (c *cost) add(f func()) {
	began, used := time.Now(), processor()
	f()
	c.time += time.Since(began)
	c.busy += processor() - used
}

func rebuild(tb testing.TB, js jetstream.JetStream, last uint64) {
	p := open(tb, tb.TempDir(), nil)
	if err := p.CatchUp(tb.Context(), attach(tb, js), nil); err != nil {
		tb.Fatal(err)
	}
	shut(tb, p)
	if p.State().Seq() != last {
		tb.Fatalf("at entry %d of %d", p.State().Seq(), last)
	}
}

// P2: rebuilt from the log of a real server, read ahead and in groups, the rows are
// those of a projection that followed entry by entry, whatever was collected.
func TestRebuildIsIdentical(t *testing.T) {
	js := jetStream(t)
	written := busyLog(t, js, 3000, 250)
	log := attach(t, js)
	followed, rebuilt, gathered := fresh(t), fresh(t), fresh(t)
	for next := uint64(1); next <= written; next++ {
		entries, err := log.Read(t.Context(), next, 1)
		if err != nil {
			t.Fatal(err)
		}
		apply(t, followed, entries...)
	}
	if err := rebuilt.CatchUp(t.Context(), log, nil); err != nil {
		t.Fatal(err)
	}
	if rebuilt.State().Seq() != written || digest(t, rebuilt) != digest(t, followed) {
		t.Errorf("entry %d of %d: the rows differ", rebuilt.State().Seq(), written)
	}
	// So they are when a log is long, and its rows go to the store in tables.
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
		gathered.drain()
	}
	if digest(t, gathered) != digest(t, followed) {
		t.Error("the rows differ when they were gathered")
	}
	if tables := gathered.db.Metrics().Ingest.Count; tables < 4 {
		t.Errorf("the store took tables %d times", tables)
	}
}

// jetStream is a server in this process, with a store of its own.
func jetStream(tb testing.TB) jetstream.JetStream {
	srv, err := server.NewServer(&server.Options{ServerName: "test", DontListen: true, JetStream: true, StoreDir: tb.TempDir(),
		NoSigs: true, NoLog: true, JetStreamMaxStore: 8 << 30, JetStreamMaxMemory: 64 << 20})
	if err != nil {
		tb.Fatal(err)
	}
	srv.Start()
	tb.Cleanup(func() { srv.Shutdown(); srv.WaitForShutdown() })
	if !srv.ReadyForConnections(time.Minute) {
		tb.Fatal("the server is not ready")
	}
	nc, err := nats.Connect("", nats.InProcessServer(srv), nats.Timeout(time.Minute))
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	if err != nil {
		tb.Fatal(err)
	}
	return js
}

// busyLog writes a log of at least so many events, as a busy ledger does that
// collects what is over once so many effects are live, and returns its last sequence.
func busyLog(tb testing.TB, js jetstream.JetStream, size, live int) uint64 {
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
	rounds := live / together // until so many effects are live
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

// processor is the processor time that this process has used.
func processor() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func attach(tb testing.TB, js jetstream.JetStream) *eventlog.Stream {
	log, err := eventlog.Attach(tb.Context(), js, eventlog.Config{LedgerID: rehearsal.LedgerID})
	if err != nil {
		tb.Fatal(err)
	}
	return log
}

// readAll reads every entry in order.
func readAll(tb testing.TB, js jetstream.JetStream, last uint64) {
	log := attach(tb, js)
	for next := uint64(1); next <= last; {
		entries, err := log.Read(tb.Context(), next, 0)
		if err != nil {
			tb.Fatal(err)
		}
		next += uint64(len(entries))
	}
}

// consume hands out every message of the log in order, and looks at none.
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

// publish writes so many messages of a size into a new stream like that of the feed. Only
// every 512th is acknowledged, and the next ones are under way meanwhile.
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
		asked, err := js.PublishAsync(subject, body)
		if err != nil {
			tb.Fatal(err)
		}
		if before != nil {
			stored(tb, before)
		}
		before = asked
	}
	if last := stored(tb, before); last != uint64(count) {
		tb.Fatalf("%d of %d messages are stored", last, count)
	}
	if err := js.DeleteStream(tb.Context(), cfg.Name); err != nil {
		tb.Fatal(err)
	}
}

func stored(tb testing.TB, asked jetstream.PubAckFuture) uint64 {
	select {
	case ack := <-asked.Ok():
		return ack.Sequence
	case err := <-asked.Err():
		tb.Fatal(err)
	case <-time.After(time.Minute):
		tb.Fatal("the stream acknowledges nothing")
	}
	return 0
}

// heapOf is the most that the heap held while f ran, collected as `effectd rebuild`
// has it.
func heapOf(f func()) uint64 {
	defer debug.SetGCPercent(debug.SetGCPercent(200))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(192 << 20))
	runtime.GC()
	var most atomic.Uint64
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
				most.Store(max(most.Load(), m.HeapInuse))
			}
		}
	}()
	f()
	cancel()
	<-done
	return most.Load()
}
