//go:build system || soak

package servicetest

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// BenchmarkHistoryOfExport fails if the memory of `history --export` grows with the export. It
// compares an export with one of a tenth of its size. Run it with `-tags system -benchtime 1x
// -timeout 0`. It takes these variables, prefixed with EFFECTD_BENCH_:
//
//	EFFECTS   the number of effects in the larger export (default 200000)
//	PROGRAM   the binary (default: a build of this source)
//
// With 20,000 and 200,000 effects, one step took 7 s and 87 s of CPU time, and a quarter of the effects 9 s and
// 116 s, all within 213 MiB. `list --field --csv` took 6 s and 68 s, within 599 MiB.
func BenchmarkHistoryOfExport(b *testing.B) {
	tiertest.System(b)
	large := must(strconv.Atoi(cmp.Or(benchSetting("EFFECTS"), "200000")))(b)
	program := benchSetting("PROGRAM")
	if program == "" {
		program = testkit.Effectd(b)
	}
	sizes := []int{large / 10, large}
	files := writeExports(b, sizes)
	for name, args := range map[string][]string{"step": {"--run-id", "shared", "--step", "0"}, "run": {"--run-id", "shared"}} {
		var peaks []float64
		for i, size := range sizes {
			peak, cpu, out := measureCommand(b, program, append([]string{"history", "--export", files[i]}, args...))
			settled := bytes.Count(out, []byte(" settled "))
			if want := map[string]int{"step": 1, "run": size / sharedRunEvery}[name]; settled != want {
				b.Errorf("the %s of %d effects has %d settlements, want %d", name, size, settled, want)
			}
			b.ReportMetric(peak, fmt.Sprintf("%s-%d-MiB", name, size))
			b.ReportMetric(cpu.Seconds(), fmt.Sprintf("%s-%d-cpu-s", name, size))
			peaks = append(peaks, peak)
		}
		if peaks[1] > 1.25*peaks[0] {
			b.Errorf("peak memory for the %s = %.0f MiB, want at most 1.25 times the %.0f MiB of the smaller export", name, peaks[1], peaks[0])
		}
	}
	b.ReportMetric(0, "ns/op")
}

// One effect in sharedRunEvery belongs to the run "shared". Each of the others has a run of its
// own.
const sharedRunEvery = 4

// writeExports writes an export for each of the ascending numbers of effects. No effect is
// collected.
func writeExports(b *testing.B, sizes []int) (files []string) {
	const together = 20
	limits := rehearsal.Limits
	limits.EffectRecords, limits.LiveBytes = 0, 0
	w := rehearsal.NewLimited(limits)
	w.Do(w.OpenTask(rehearsal.Operator, "big", "", events.Amounts{"usd_cents": events.MaxAmount, "effects": events.MaxAmount}, rehearsal.Producer))
	var writers []*bufio.Writer
	for _, size := range sizes {
		file := must(os.Create(filepath.Join(b.TempDir(), fmt.Sprint(size, ".jsonl"))))(b)
		defer file.Close()
		files, writers = append(files, file.Name()), append(writers, bufio.NewWriter(file))
	}
	for done := 0; done < sizes[len(sizes)-1]; done += together {
		settleCharges(b, w, done, together)
		for i, out := range writers {
			if done >= sizes[i] {
				continue
			}
			for _, entry := range w.Entries {
				out.Write(entry.Body)
				out.WriteByte('\n')
			}
		}
		w.Entries = nil
	}
	for _, out := range writers {
		check(b, out.Flush())
	}
	return files
}

func settleCharges(b *testing.B, w *rehearsal.World, first, count int) {
	var submits, claims, reports []aggregate.Command
	for n := first; n < first+count; n++ {
		run := events.RunID("shared")
		if n%sharedRunEvery != 0 {
			run = events.RunID(fmt.Sprint("run-", n))
		}
		submit := rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, run, events.CausalID(strconv.Itoa(n)))
		submit.Request.TaskID = "big"
		submits = append(submits, submit)
	}
	decisions := w.Batch(submits...)
	for _, d := range decisions {
		if d.Refusal != nil {
			b.Fatal(d.Refusal)
		}
		claims = append(claims, w.Claim(d.EffectID))
	}
	w.Batch(claims...)
	for _, d := range decisions {
		reports = append(reports, w.Report(d.EffectID, events.OutcomeSucceeded, events.Amounts{"usd_cents": 5}))
	}
	w.Batch(reports...)
}

func measureCommand(b *testing.B, program string, args []string) (peakMiB float64, cpu time.Duration, out []byte) {
	var stdout bytes.Buffer
	var stderr strings.Builder
	cmd := exec.CommandContext(b.Context(), program, args...)
	cmd.Dir = b.TempDir()
	cmd.Env = []string{"HOME=" + cmd.Dir, "TMPDIR=" + cmd.Dir}
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	check(b, cmd.Start())
	var err error
	sampleDuring(func() { err = cmd.Wait() }, func() { peakMiB = max(peakMiB, readMemoryMiB(cmd.Process.Pid, "VmHWM")) })
	if err != nil {
		b.Fatalf("effectd %v: %v, want success\n%s", args, err, &stderr)
	}
	return peakMiB, cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), stdout.Bytes()
}
