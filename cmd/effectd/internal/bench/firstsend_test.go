package bench

import (
	"bufio"
	"encoding/json/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// benchmarkFirstSend measures the way from a total loss to the first send. All rows share one
// ledger. The new build's rows report their speed against the row "old", if that has run.
//
// With `-effects 1000000` on 2 AMD EPYC cores, version 0.10.0 took 391 s of CPU time without a spare, and 39 s
// with one. `--already-sent` took 37 s of each. At 200,000 effects, version 0.9.0 took 109 s, with 140 s of CPU
// time. A spare's run for 2,000 new effects took 1.3 times as much CPU time at 200,000 effects as at 20,000.
func benchmarkFirstSend(b *testing.B, backups string) {
	lost := openLostLedger(b, backups, *restoredEffects)
	defer lost.removeCopies(b)
	spares := b.TempDir()
	var oldSeconds float64
	measure := func(b *testing.B, program, spare string) (seconds float64) {
		var rounds [][]phase
		for b.Loop() {
			rounds = append(rounds, lost.returnToService(b, program, spare))
		}
		seconds = reportPhases(b, rounds)
		if oldSeconds > 0 && program != *oldProgram {
			b.ReportMetric(oldSeconds/seconds, "speed-ratio")
		}
		return seconds
	}
	b.Run("old", func(b *testing.B) { oldSeconds = measure(b, *oldProgram, "") })
	b.Run("plain", func(b *testing.B) { measure(b, *newProgram, "") })
	b.Run("spare", func(b *testing.B) { measure(b, *newProgram, lost.prepareSpare(b, spares)) })
	b.Run("hourly", func(b *testing.B) {
		tenth := openLostLedger(b, backups, *restoredEffects/10)
		defer tenth.removeCopies(b)
		smallSpare, largeSpare := tenth.prepareSpare(b, spares), lost.prepareSpare(b, spares)
		var smallCPU, largeCPU, smallPeaks, largePeaks []float64
		for b.Loop() {
			small, large := tenth.updateSpare(b, smallSpare), lost.updateSpare(b, largeSpare)
			smallCPU, largeCPU = append(smallCPU, milliseconds(small.cpu)), append(largeCPU, milliseconds(large.cpu))
			smallPeaks, largePeaks = append(smallPeaks, small.peakMiB), append(largePeaks, large.peakMiB)
		}
		b.ReportMetric(0, "ns/op")
		reportRatios(b, "cpu", "ms at a tenth", smallCPU, largeCPU)
		reportRatios(b, "memory", "MiB at a tenth", smallPeaks, largePeaks)
	})
}

// A phase is one command on the way to the first send.
type phase struct {
	name string
	usage
}

// reportPhases logs the medians of each phase, and returns the median of the whole time.
func reportPhases(b *testing.B, rounds [][]phase) float64 {
	totals := make([]usage, len(rounds))
	for i, first := range rounds[0] {
		var samples []usage
		for n, round := range rounds {
			samples, totals[n] = append(samples, round[i].usage), totals[n].plus(round[i].usage)
		}
		logMedians(b, first.name, samples...)
	}
	seconds, peakMiB := logMedians(b, "total", totals...)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(seconds, "s")
	b.ReportMetric(peakMiB, "peak-MiB")
	return seconds
}

func logMedians(b *testing.B, name string, samples ...usage) (seconds, peakMiB float64) {
	var elapsed, cpu, peaks []float64
	for _, s := range samples {
		elapsed, cpu, peaks = append(elapsed, s.elapsed.Seconds()), append(cpu, s.cpu.Seconds()), append(peaks, s.peakMiB)
	}
	b.Logf("%-26s %8.2f s, %8.2f s of CPU, %4.0f MiB", name, medianOf(elapsed), medianOf(cpu), medianOf(peaks))
	return medianOf(elapsed), medianOf(peaks)
}

// prepareSpare returns a spare that lacks the recent effects. Later calls return the same one.
func (l *lostLedger) prepareSpare(b *testing.B, parent string) string {
	spare := filepath.Join(parent, filepath.Base(l.dir))
	if _, err := os.Stat(spare); err != nil {
		l.reset(b, l.SpareEnd)
		logMedians(b, "first run on "+filepath.Base(l.dir), l.runSpare(b, spare))
	}
	return spare
}

func (l *lostLedger) runSpare(b *testing.B, data string) usage {
	return runCommand(b, *newProgram, "recover", "--from", l.path("backup"), "--data", data, "--spare")
}

// updateSpare measures a run for the recent effects, on a copy of the spare.
func (l *lostLedger) updateSpare(b *testing.B, spare string) usage {
	data := l.prepareRound(b, spare)
	defer os.RemoveAll(data)
	return l.runSpare(b, data)
}

// prepareRound resets the backup, and returns a new data directory with a copy of the spare, if any.
func (l *lostLedger) prepareRound(b *testing.B, spare string) (data string) {
	data = filepath.Join(b.TempDir(), "data")
	if spare != "" {
		runCommand(b, "cp", "-a", spare, data)
	}
	l.reset(b, l.BackupEnd)
	return data
}

// returnToService follows the manual's steps after a total loss.
func (l *lostLedger) returnToService(b *testing.B, program, spare string) []phase {
	data := l.prepareRound(b, spare)
	defer os.RemoveAll(data)
	restore := newMeasuredCommand(b, program, "recover", "--from", l.path("backup"), "--data", data, "--accept-loss")
	restored, err := restore.run()
	stopOn(b, err)
	if spare != "" && !strings.Contains(restore.output.String(), "Continuing from the spare") {
		b.Fatalf("recover did not use the spare: %s", &restore.output)
	}
	confirm := func(args ...string) usage {
		return runCommand(b, program, append([]string{"ledger", "confirm-place", "--data", data}, args...)...)
	}
	phases := []phase{{"recover", restored}, {"--take-backup", confirm("--take-backup")}}
	for _, name := range lostOperations {
		phases = append(phases, phase{"--already-sent for " + name, confirm("--allow", name, "--already-sent", l.path(name+".txt"))})
	}
	return append(phases, phase{"serve, until the send", l.serveUntilSend(b, program, data)})
}

// serveUntilSend has no time limit, because the first start can take hours.
func (l *lostLedger) serveUntilSend(b *testing.B, program, data string) usage {
	service := startKeyService(b, l.Service)
	defer service.Close()
	node := newMeasuredCommand(b, program, "serve", "--json", "--data", data, "--listen", "127.0.0.1:0", "--console", "off")
	node.Stdout = nil
	stdout, err := node.StdoutPipe()
	stopOn(b, err)
	stopOn(b, node.start())
	var ready embedded.Ready
	line, _ := bufio.NewReader(stdout).ReadBytes('\n')
	if json.Unmarshal(line, &ready) != nil {
		_, err := node.wait()
		b.Fatalf("the node printed %q, want its ready line: %v", line, err)
	}
	l.submitPayment(b, ready.NATSURL)
	for len(service.takeKeys()) == 0 {
		wait.For(b.Context(), 5*time.Millisecond)
	}
	elapsed := time.Since(node.began)
	stopOn(b, node.Process.Kill())
	used, _ := node.wait()
	used.elapsed = elapsed
	return used
}

// submitPayment opens a task, because that of a kept ledger may have expired. It repeats both
// requests while the node is unavailable.
func (l *lostLedger) submitPayment(b *testing.B, url string) {
	owner, payer := l.dial(b, url, operator), l.dial(b, url, producer)
	defer owner.Close()
	defer payer.Close()
	task := wire.TaskOpenRequest{TaskID: "restored", Budgets: events.Amounts{"usd_cents": events.MaxAmount, "effects": events.MaxAmount},
		Holders: []events.Actor{events.ActorOf(home.DefaultTenant, producer)}, ExpiresAt: events.InstantOf(time.Now().Add(24 * time.Hour)).String()}
	request := workload{name: "first", distinct: true}.newRequest(0, 0)
	request.TaskID, request.Operation = task.TaskID, "pay"
	stopOn(b, repeatPatiently(func() error { _, err := owner.TaskOpen(b.Context(), task); return err }))
	stopOn(b, submitPatiently(b.Context(), payer, request))
}
