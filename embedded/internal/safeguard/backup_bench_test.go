package safeguard_test

import (
	"encoding/json/v2"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/testkit/s3test"
	"github.com/effectd/effectd/events/wire"
)

var storedPayloads = flag.Int("payloads", 1_000_000, "the number of stored payloads that BenchmarkUpdate compares with 10,000")

// BenchmarkUpdate compares the CPU time of a backup's update, with its upkeep, at two numbers of stored
// payloads. It includes the NATS server and the object store. Between two updates, 50 payloads are
// added. In a round with removals, 50 also expire behind one that stays, and a new one is shredded.
//
// With 10,000 and a million payloads, an update of object storage took 36 and 35 ms, or 292 and 277 ms with
// removals. One of a directory took about 19 and 25 ms in both cases. After a start, reading a million stored
// payloads took about 6 s, for which new entries do not wait.
func BenchmarkUpdate(b *testing.B) {
	for _, kind := range []string{"objects", "directory"} {
		b.Run(kind, func(b *testing.B) {
			for b.Loop() {
				few, many := measureUpdates(b, kind, 10_000), measureUpdates(b, kind, *storedPayloads)
				for change := range few {
					b.ReportMetric(few[change].Seconds()*1e3, change+"-few-ms")
					b.ReportMetric(many[change].Seconds()*1e3, change+"-many-ms")
					b.ReportMetric(float64(many[change])/float64(few[change]), change+"-ratio")
				}
			}
		})
	}
}

// measureUpdates returns the median CPU time of an update for each kind of change.
func measureUpdates(b *testing.B, kind string, stored int) map[string]time.Duration {
	location := b.TempDir()
	store := func(lines []byte, _, _ uint64) {
		f, err := os.OpenFile(filepath.Join(location, backupstore.PayloadsFile), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
		testnode.Must(b, err)
		testnode.Must(b, errors.Join(site.DiscardResult(f.Write(lines)), f.Close()))
	}
	if kind == "objects" {
		bucket := s3test.New(b)
		location, store = bucket.URL, func(lines []byte, first, last uint64) {
			bucket.Set(fmt.Sprintf("payloads/0/%014d-%014d_%s.jsonl", first, last, events.DigestBytes(lines)), lines)
		}
	}
	l := startProtectedLedger(b, location, func(config string) string { return strings.ReplaceAll(config, "sync_interval: always", "") })
	defer l.Stop()
	sealed, ciphertext := 0, make([]byte, 200)
	seal := func(count int) {
		for range count {
			sealed++
			testnode.Must(b, site.DiscardResult(l.js.PublishAsync(fmt.Sprintf("%smain.%064x", wire.PayloadPrefix, sealed), ciphertext)))
			if sealed%1000 == 0 {
				<-l.js.PublishAsyncComplete()
			}
		}
		<-l.js.PublishAsyncComplete()
	}
	seal(stored)
	copyInBulk(b, l.stream(), stored, store)
	began := readCPUTime(b)
	l.BackUp()
	b.Logf("with %d payloads, the upkeep after a start took %s of CPU time", stored, readCPUTime(b)-began)
	debug.FreeOSMemory()
	times, oldest := map[string][]time.Duration{}, uint64(2)
	for round := range 10 {
		for _, change := range []string{"growth", "removals"} {
			seal(49)
			l.finish(fmt.Sprint(change, round))
			if change == "removals" {
				for stream, end := l.stream(), oldest+50; oldest < end; oldest++ {
					testnode.Must(b, stream.DeleteMsg(b.Context(), oldest))
				}
				l.shred(fmt.Sprint("growth", round))
			}
			began := readCPUTime(b)
			l.BackUp()
			times[change] = append(times[change], readCPUTime(b)-began)
		}
	}
	b.Logf("with %d payloads, the updates took %v", stored, times)
	medians := map[string]time.Duration{}
	for change, all := range times {
		slices.Sort(all)
		medians[change] = all[len(all)/2]
	}
	return medians
}

// copyInBulk stores the stream's payloads as earlier updates would have, in a fraction of the time.
func copyInBulk(b *testing.B, stream jetstream.Stream, count int, store func(lines []byte, first, last uint64)) {
	consumer, err := stream.CreateConsumer(b.Context(), jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true})
	testnode.Must(b, err)
	messages, err := consumer.Messages(jetstream.PullMaxMessages(5000))
	testnode.Must(b, err)
	defer messages.Stop()
	var lines []byte
	for first, seq := uint64(1), uint64(1); seq <= uint64(count); seq++ {
		m, err := messages.Next(jetstream.NextMaxWait(testnode.WaitTimeout))
		testnode.Must(b, err)
		meta, err := m.Metadata()
		testnode.Must(b, err)
		line, err := json.Marshal(archive.Message{Seq: meta.Sequence.Stream, Time: events.InstantOf(meta.Timestamp), Subject: m.Subject(), Data: m.Data()})
		testnode.Must(b, err)
		lines = append(append(lines, line...), '\n')
		if len(lines) >= 4<<20 || seq == uint64(count) {
			store(lines, first, seq)
			lines, first = nil, seq+1
		}
	}
	testnode.Must(b, stream.DeleteConsumer(b.Context(), consumer.CachedInfo().Name))
}

func readCPUTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	testnode.Must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
