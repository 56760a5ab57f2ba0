package bench

import (
	"cmp"
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

var (
	restoredEffects = flag.Int("effects", 200_000, "the number of small effects in BenchmarkRestore")
	keptBackups     = flag.String("backups", "", "a `directory` in which BenchmarkRestore keeps its backups for later runs")
)

// A restoreLoad is one row of [BenchmarkRestore].
type restoreLoad struct {
	name, payload                string
	effects, inFlight, memoBytes int
}

// BenchmarkRestore lets the old binary write a backup, and restores it with both binaries in every
// iteration. It reports the medians of the new build's ratios to the old one.
func BenchmarkRestore(b *testing.B) {
	if *oldProgram == "" || *newProgram == "" {
		b.Skip("needs -old and -new")
	}
	b.Setenv("EFFECTD_ROOT_KEY", "the root key of a benchmark's scratch ledger")
	for _, load := range []restoreLoad{
		{"small", "plain", *restoredEffects, 256, 30},
		{"lone", "plain", *restoredEffects / 100, 1, 30},
		{"40kB-plain", "plain", 9600, 32, 40_000},
		{"40kB-protected", "protected", 9600, 32, 40_000},
	} {
		b.Run(load.name, func(b *testing.B) {
			backup := filepath.Join(cmp.Or(*keptBackups, b.TempDir()), fmt.Sprint(load.name, "-", load.effects))
			if _, err := os.Stat(backup); err != nil {
				load.writeBackup(b, backup)
			}
			before, after := &restoringBuild{program: *oldProgram}, &restoringBuild{program: *newProgram}
			for first, second := before, after; b.Loop(); first, second = second, first {
				var pair errgroup.Group
				if !*together {
					pair.SetLimit(1)
				}
				for _, build := range []*restoringBuild{first, second} {
					pair.Go(func() error { return build.restore(b, backup, load.effects) })
				}
				stopOn(b, pair.Wait())
			}
			b.ReportMetric(0, "ns/op")
			reportRatios(b, "rate", "effects/s", before.rates, after.rates)
			reportRatios(b, "cpu", "µs/effect", before.cpu, after.cpu)
			reportRatios(b, "memory", "MiB", before.peaks, after.peaks)
		})
	}
	b.Run("first-send", func(b *testing.B) { benchmarkFirstSend(b, cmp.Or(*keptBackups, b.TempDir())) })
}

// writeBackup runs the load on the old binary. The directory appears only once it is complete.
func (l restoreLoad) writeBackup(b *testing.B, backup string) {
	unfinished := backup + ".new"
	stopOn(b, os.RemoveAll(unfinished))
	g := &ledgerPipeline{program: *oldProgram, data: filepath.Join(b.TempDir(), "data"),
		settings: fmt.Sprintf("backup: %q\nbackup_every: 1s\n", unfinished), contract: contract}
	if l.payload == "protected" {
		g.contract = strings.Replace(contract, "payload: plain", "payload: protected", 1)
	}
	runCommand(b, g.program, "init", "--data", g.data)
	defer g.close(b.Context())
	stopOn(b, g.serve(b.Context()))
	var workers errgroup.Group
	for worker := range l.inFlight {
		workers.Go(func() error {
			requests := workload{name: l.name, wait: wire.WaitTerminal}
			for n := 0; n*l.inFlight+worker < l.effects; n++ {
				request := requests.newRequest(worker, n)
				request.Payload = events.Raw(fmt.Sprintf(`{"account":"acct-7f3a91","amount":%d,"memo":%q}`, chargeAmount, randomMemo(l.memoBytes)))
				if err := submitPatiently(b.Context(), g.producers[worker%len(g.producers)], request); err != nil {
					return err
				}
			}
			return nil
		})
	}
	stopOn(b, workers.Wait())
	stopOn(b, g.process.Stop(b.Context()))
	stopOn(b, os.Rename(unfinished, backup))
}

// submitPatiently repeats a request that fails, so that a stall on a busy machine does not waste a
// long run. A repetition returns the same effect.
func submitPatiently(ctx context.Context, c *client.Client, request wire.SubmitRequest) error {
	return repeatPatiently(func() error { _, err := c.Submit(ctx, request); return err })
}

func repeatPatiently(request func() error) error {
	for deadline := time.Now().Add(30 * replyTimeout); ; time.Sleep(50 * time.Millisecond) {
		if err := request(); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

func randomMemo(size int) string {
	var text strings.Builder
	for text.Len() < size {
		text.WriteString(rand.Text())
	}
	return text.String()[:size]
}

// A restoringBuild is a binary under test, with its measurements from each restore.
type restoringBuild struct {
	program           string
	rates, cpu, peaks []float64
}

func (r *restoringBuild) restore(b *testing.B, backup string, effects int) error {
	data := filepath.Join(b.TempDir(), "data")
	defer os.RemoveAll(data)
	used, err := newMeasuredCommand(b, r.program, "recover", "--data", data, "--from", backup, "--accept-loss").run()
	r.rates = append(r.rates, float64(effects)/used.elapsed.Seconds())
	r.cpu = append(r.cpu, float64(used.cpu.Microseconds())/float64(effects))
	r.peaks = append(r.peaks, used.peakMiB)
	return err
}
