package bench

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	natsd "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

var (
	eraseStoredMiB = flag.Int("erase.mib", 512, "the size of the payloads in BenchmarkStartWithPayloads")
	eraseKeep      = flag.Duration("erase.keep", 20*time.Second, "payload_keep in BenchmarkOnceWhileExpiring")
)

// largeBlocks names a stream that has blocks of 1 MiB, as the log does.
const largeBlocks = "LARGE_BLOCKS"

// BenchmarkEraseOnEmbeddedServer reports the bytes that the server writes to erase a message of 2 kB.
//
// The last result was 132 KiB, against 1,023 KiB with blocks of 1 MiB.
func BenchmarkEraseOnEmbeddedServer(b *testing.B) {
	const stored, erased = 2000, 200
	for _, name := range []string{wire.RequestStream, wire.PayloadStream, wire.ResponseStream, largeBlocks} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				dir := b.TempDir()
				withStore(b, dir, true, func(s *natsserver.Server, js jetstream.JetStream) { fillStream(b, s, js, name, stored, 2000) })
				withStore(b, dir, false, func(_ *natsserver.Server, js jetstream.JetStream) {
					stream, err := js.Stream(b.Context(), name)
					stopOn(b, err)
					before := readWrittenBytes(b)
					for i := range uint64(erased) {
						stopOn(b, stream.SecureDeleteMsg(b.Context(), 1+i*stored/erased))
					}
					b.ReportMetric(float64(readWrittenBytes(b)-before)/erased/1024, "KiB/erasure")
				})
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

// BenchmarkExpiryOnExternalServer reports the bytes that a server with the default blocks writes for an
// expired payload of 2 kB.
//
// The last result was 4 KiB, or 8,197 KiB with `payload_overwrite: true`.
func BenchmarkExpiryOnExternalServer(b *testing.B) {
	const stored = 4200 // more than one block
	// Without overwriting, a whole block must expire, so that any compaction counts.
	for _, c := range []struct {
		overwrite bool
		expired   int
	}{{true, 20}, {false, stored - 100}} {
		b.Run(fmt.Sprint("payload_overwrite=", c.overwrite), func(b *testing.B) {
			for b.Loop() {
				js := testkit.StartNATS(b, &natsd.Options{JetStream: true, StoreDir: b.TempDir(), SyncAlways: true}).ConnectJetStream()
				config, key := sealed.Config{Overwrite: c.overwrite}, newPayloadKey(b)
				stopOn(b, sealed.Create(b.Context(), js, config, key))
				publishPayloads(b, js, wire.PayloadPrefix, 0, c.expired, 2000)
				// No effect refers to the payloads, so they expire after an hour.
				at := events.InstantOf(time.Now().Add(time.Hour))
				publishPayloads(b, js, wire.PayloadPrefix, c.expired, stored, 2000)
				store := sealed.New(js, config, func() (*sealed.Key, error) { return key, nil }, slog.New(slog.DiscardHandler))
				before := readWrittenBytes(b)
				gone, err := store.Tidy(b.Context(), time.Hour, func(context.Context) (*aggregate.State, events.Instant, error) { return aggregate.New(), at, nil })
				if err != nil || gone != c.expired {
					b.Fatalf("removed %d payloads (%v), want %d", gone, err, c.expired)
				}
				b.ReportMetric(float64(readWrittenBytes(b)-before)/float64(gone)/1024, "KiB/payload")
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

// BenchmarkStartWithPayloads compares the start of a node whose payloads are in small blocks with that of
// a node that has the same messages in blocks of 1 MiB. It reports the medians of alternating starts.
//
// With `-benchtime 5x -erase.mib 256`, payloads of 2 kB had the ratios 1.01 after a stop and 1.17 after a kill,
// and those of 40 kB had 1.07 and 1.45.
func BenchmarkStartWithPayloads(b *testing.B) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // as in the binary
	streams := []string{wire.PayloadStream, largeBlocks}
	for _, size := range []int{2000, 40_000} {
		b.Run(fmt.Sprint("bytes=", size), func(b *testing.B) {
			root := b.TempDir()
			for _, name := range streams {
				_, err := embedded.Init(b.Context(), embedded.InitOptions{Data: filepath.Join(root, name)})
				stopOn(b, err)
				withStore(b, filepath.Join(root, name, "nats"), true, func(s *natsserver.Server, js jetstream.JetStream) {
					fillStream(b, s, js, name, *eraseStoredMiB<<20/(size+128), size)
				})
			}
			syscall.Sync()
			samples := map[string][]float64{}
			for b.Loop() {
				for _, after := range []string{"stop", "kill"} {
					for _, name := range streams {
						wall, cpu := measureStart(b, filepath.Join(root, name), name, after == "kill")
						samples[after+"-"+name], samples[after+"-cpu-"+name] = append(samples[after+"-"+name], wall), append(samples[after+"-cpu-"+name], cpu)
					}
				}
			}
			median := func(key string) float64 { return slices.Sorted(slices.Values(samples[key]))[len(samples[key])/2] }
			b.ReportMetric(0, "ns/op")
			for _, measure := range []string{"stop", "stop-cpu", "kill", "kill-cpu"} {
				b.ReportMetric(median(measure+"-"+streams[0]), measure+"-s")
				b.ReportMetric(median(measure+"-"+streams[0])/median(measure+"-"+streams[1]), measure+"-ratio")
			}
		})
	}
}

// measureStart returns the elapsed and the CPU time of a node's start, in seconds. A kill leaves the stream's
// index outdated, and the server then reads all blocks, as it does without an index.
func measureStart(b *testing.B, data, stream string, wasKilled bool) (wall, cpu float64) {
	if wasKilled {
		stopOn(b, os.Remove(filepath.Join(data, "nats", "jetstream", natsserver.LedgerAccount, "streams", stream, "msgs", "index.db")))
	}
	runtime.GC()
	began, used := time.Now(), cpuTime(b)
	node, err := embedded.Start(b.Context(), embedded.Options{Data: data, Listen: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)})
	stopOn(b, err)
	wall, cpu = time.Since(began).Seconds(), (cpuTime(b) - used).Seconds()
	stopOn(b, node.Stop(b.Context()))
	return wall, cpu
}

// BenchmarkOnceWhileExpiring compares protected calls on a ledger whose payloads expire as fast as they are
// stored with those on a new ledger. The two take turns, and each turn has a ledger of its own, so that no
// expiry runs during the other's turn.
func BenchmarkOnceWhileExpiring(b *testing.B) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // as in the binary
	for _, inFlight := range []int{1, 64} {
		b.Run(fmt.Sprint(inFlight), func(b *testing.B) {
			var fresh, expiring onceTurns
			for b.Loop() {
				fresh.take(b, "", *eraseKeep/10, inFlight)
				expiring.take(b, fmt.Sprintf("payload_keep: %v\n", *eraseKeep), *eraseKeep*7/4, inFlight)
				fresh.take(b, "", *eraseKeep/10, inFlight)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(fresh.perSecond(), "new/s")
			b.ReportMetric(expiring.perSecond(), "expiring/s")
			b.ReportMetric(expiring.perSecond()/fresh.perSecond(), "ratio")
			b.ReportMetric(fresh.cpuPerCall()/expiring.cpuPerCall(), "ratio-per-cpu")
			b.ReportMetric(float64(expiring.expired)/float64(expiring.calls), "expired/call")
		})
	}
}

// BenchmarkOnceSideBySide is [BenchmarkOnceWhileExpiring] for a busy machine, with 64 in flight. Start a
// process for each case at the same time, so that they measure under the same load. The "old" ledger has
// had as many calls as the "expiring" one, but keeps its payloads.
//
// With `-erase.keep 40s`, the "expiring" ledger had 0.86 to 0.89 of the rate of the "new" one, and 0.83 of its
// calls per CPU second. Payloads expire in whole blocks here. While an older one is still needed, the later ones
// are deleted one at a time, with an fsync for each.
func BenchmarkOnceSideBySide(b *testing.B) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // as in the binary
	const inFlight = 64
	long, short := *eraseKeep*7/4, *eraseKeep/10
	for _, name := range []string{"new", "old", "expiring"} {
		b.Run(name, func(b *testing.B) {
			var t onceTurns
			for b.Loop() {
				switch name {
				case "new":
					new(onceTurns).take(b, "", long-short-*eraseKeep, inFlight) // keeps the load constant for the others
					t.take(b, "", short, inFlight)
				case "old":
					t.take(b, "", long, inFlight)
				default:
					t.take(b, fmt.Sprintf("payload_keep: %v\n", *eraseKeep), long, inFlight)
				}
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(t.perSecond(), "calls/s")
			b.ReportMetric(1/t.cpuPerCall(), "calls/cpu-s")
			b.ReportMetric(float64(t.expired)/float64(t.calls), "expired/call")
		})
	}
}

// onceTurns adds up the measured parts of several turns.
type onceTurns struct {
	timedCalls
	cpu     time.Duration
	expired int
}

func (t *onceTurns) cpuPerCall() float64 { return t.cpu.Seconds() / float64(t.calls) }

// take opens a ledger, warms it up, and measures its calls for the time of two scans for expired payloads.
func (t *onceTurns) take(b *testing.B, settings string, warmUp time.Duration, inFlight int) {
	ctx := b.Context()
	lp := openLedger(b, b.TempDir(), withStub(&ledgerPipeline{settings: settings}))
	defer func() { stopOn(b, lp.close(ctx)) }()
	stopOn(b, os.WriteFile(filepath.Join(lp.node.Ready().Data, "operations", "own.yaml"), []byte(callerContract+"payload: protected\n"), 0o600))
	stopOn(b, lp.node.Reload(ctx))
	calls := newOnceCalls(ctx, lp.producers, func() error { return nil })
	callUntil := func(elapsed time.Duration) (expired int) {
		for calls.elapsed < elapsed {
			stopOn(b, calls.run(8*inFlight, inFlight))
		}
		usage, err := lp.operator.Usage(ctx)
		stopOn(b, err)
		return calls.calls - int(usage.Payloads.Count)
	}
	expiredBefore := callUntil(warmUp)
	before, used := *calls, cpuTime(b)
	t.expired += callUntil(before.elapsed+*eraseKeep) - expiredBefore
	t.calls, t.elapsed, t.cpu = t.calls+calls.calls-before.calls, t.elapsed+calls.elapsed-before.elapsed, t.cpu+cpuTime(b)-used
}

// withStore calls f while an embedded server runs on a store.
func withStore(b testing.TB, dir string, unsynced bool, f func(*natsserver.Server, jetstream.JetStream)) {
	s, err := natsserver.Start(b.Context(), natsserver.Options{StoreDir: dir, Unsynced: unsynced, Logger: slog.New(slog.DiscardHandler)})
	stopOn(b, err)
	defer func() { stopOn(b, s.Shutdown(context.Background())) }()
	conn, err := s.Conn(b.Context(), natsserver.Ledger)
	stopOn(b, err)
	defer conn.Close()
	js, err := jetstream.New(conn)
	stopOn(b, err)
	f(s, js)
}

// fillStream stores messages with a subject each. It creates the stream like that of the payloads, unless
// it exists.
func fillStream(b *testing.B, s *natsserver.Server, js jetstream.JetStream, name string, count, size int) {
	config, prefix := sealed.Config{}.Stream(""), wire.PayloadPrefix
	config.Duplicates = 100 * time.Millisecond
	if name != wire.PayloadStream {
		prefix = wire.NodePrefix + "x."
		config.Name, config.Subjects = name, []string{prefix + "*.*"}
	}
	if _, err := js.Stream(b.Context(), name); err != nil {
		_, err = js.CreateStream(b.Context(), config)
		stopOn(b, err)
	}
	s.BoundCaches()
	publishPayloads(b, js, prefix, 0, count, size)
}

func publishPayloads(b testing.TB, js jetstream.JetStream, prefix string, from, to, size int) {
	body := make([]byte, size)
	for batch := from; batch < to; batch += 100 {
		var acks []jetstream.PubAckFuture
		for i := batch; i < min(batch+100, to); i++ {
			ack, err := js.PublishAsync(prefix+"main."+string(events.DigestBytes(fmt.Append(nil, i))), body)
			stopOn(b, err)
			acks = append(acks, ack)
		}
		for _, ack := range acks {
			select {
			case <-ack.Ok():
			case err := <-ack.Err():
				b.Fatal(err)
			}
		}
	}
}

func newPayloadKey(b testing.TB) *sealed.Key {
	pair, err := nkeys.CreateCurveKeys()
	stopOn(b, err)
	seed, err := pair.Seed()
	stopOn(b, err)
	key, err := sealed.ParseKey(seed)
	stopOn(b, err)
	return key
}

// readWrittenBytes returns the bytes that this process has caused to be written to disks, in whole pages.
func readWrittenBytes(b *testing.B) int64 {
	n := readProcessIO(b, "write_bytes")
	if n == 0 {
		b.Skip("the temporary directory is not on a disk")
	}
	return n
}

// readProcessIO returns one of the kernel's counters for this process.
func readProcessIO(t testing.TB, counter string) (n int64) {
	text, err := os.ReadFile("/proc/self/io")
	stopOn(t, err)
	_, rest, _ := strings.Cut(string(text), "\n"+counter+":")
	_, err = fmt.Sscan(rest, &n)
	stopOn(t, err)
	return n
}
