package bench

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/embedded/child"
	"github.com/effectd/effectd/events/nodefile"
)

var (
	oldProgram = flag.String("old", "", "the effectd `binary` that BenchmarkBuilds compares with")
	newProgram = flag.String("new", "", "the effectd `binary` that BenchmarkBuilds measures")
	together   = flag.Bool("together", false, "load both builds at once, to compare their CPU time on a busy machine")
	keepAlive  = flag.Bool("keep-alive", false, "reuse connections to the service in BenchmarkBuilds")
)

// A buildLoad is one row of [BenchmarkBuilds].
type buildLoad struct {
	name     string
	inFlight int
	round    int    // effects in one round
	once     string // the operation file for calls of once; if empty, the node sends the effects
}

// BenchmarkBuilds runs two binaries as nodes, and gives each one round of effects in every iteration.
// It reports the medians of the new build's ratios to the old one, and logs their ranges.
//
// On a busy machine, add -together and compare only the CPU time.
func BenchmarkBuilds(b *testing.B) {
	if *oldProgram == "" || *newProgram == "" {
		b.Skip("needs -old and -new")
	}
	for _, load := range []buildLoad{
		{"1", 1, 250, ""}, {"64", 64, 3000, ""}, {"512", 512, 3000, ""},
		{"once", 1, 200, callerContract + "payload: protected\n"}, // as under effectd dev
		{"once-plain", 1, 200, callerContract + "payload: plain\n"},
	} {
		b.Run(load.name, func(b *testing.B) {
			before, after := startBuild(b, *oldProgram, load), startBuild(b, *newProgram, load)
			for first, second := before, after; b.Loop(); first, second = second, first {
				var pair errgroup.Group
				if !*together {
					pair.SetLimit(1)
				}
				pair.Go(first.runRound)
				pair.Go(second.runRound)
				stopOn(b, pair.Wait())
			}
			b.ReportMetric(0, "ns/op")
			reportRatios(b, "rate", "effects/s", before.rates, after.rates)
			reportRatios(b, "cpu", "µs/effect", before.cpu, after.cpu)
			reportRatios(b, "memory", "MiB", before.peaks, after.peaks)
		})
	}
}

func reportRatios(b *testing.B, name, unit string, before, after []float64) {
	var ratios []float64
	for i := range before {
		ratios = append(ratios, after[i]/before[i])
	}
	b.ReportMetric(medianOf(ratios), name+"-ratio")
	b.Logf("%-6s %.2f (%.2f to %.2f): %.0f against %.0f %s", name, medianOf(ratios), slices.Min(ratios), slices.Max(ratios),
		medianOf(after), medianOf(before), unit)
}

func medianOf(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// A runningBuild is a node under test, with its measurements from each round.
type runningBuild struct {
	buildLoad
	ledger            *ledgerPipeline
	calls             *timedCalls
	cpuSoFar          time.Duration
	rates, cpu, peaks []float64
}

// startBuild starts a node and warms it up. The binary creates the ledger, in a log format that it knows.
func startBuild(b *testing.B, program string, load buildLoad) *runningBuild {
	g := &ledgerPipeline{program: program, data: filepath.Join(b.TempDir(), "data"), contract: load.once}
	g.service.KeepAlive = *keepAlive
	create := exec.CommandContext(b.Context(), program, "init", "--data", g.data)
	create.Env = child.Environ()
	if output, err := create.CombinedOutput(); err != nil {
		b.Fatalf("%s init: %v: %s", program, err, output)
	}
	b.Cleanup(func() { g.close(b.Context()) })
	stopOn(b, g.serve(b.Context()))
	r := &runningBuild{buildLoad: load, ledger: g, calls: newSubmitCalls(b.Context(), g.producers)}
	if load.once != "" {
		r.calls = newOnceCalls(b.Context(), g.producers, func() error { return nil })
	}
	stopOn(b, r.runRound())
	r.rates, r.cpu, r.peaks = nil, nil, nil
	return r
}

// runRound measures one round. Its CPU time includes the node's background work since the previous round.
func (r *runningBuild) runRound() error {
	began := time.Now()
	if err := r.calls.run(r.round, r.inFlight); err != nil {
		return err
	}
	r.rates = append(r.rates, float64(r.round)/time.Since(began).Seconds())
	if sends := r.ledger.service.sends.Load(); r.once == "" && sends != int64(r.calls.calls) {
		return fmt.Errorf("the service received %d requests, want %d", sends, r.calls.calls)
	}
	cpu, err := readCPUTime(r.ledger.data)
	if err != nil {
		return err
	}
	r.cpu, r.cpuSoFar = append(r.cpu, float64((cpu-r.cpuSoFar).Microseconds())/float64(r.round)), cpu
	peak, err := r.ledger.process.Peak()
	r.peaks = append(r.peaks, float64(peak>>20))
	return err
}

// readCPUTime returns the user and system time of a data directory's node, on Linux.
func readCPUTime(data string) (time.Duration, error) {
	node, err := nodefile.Read(data)
	if err != nil {
		return 0, err
	}
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", node.PID))
	if err != nil {
		return 0, err
	}
	fields := strings.Fields(string(text[strings.LastIndex(string(text), ")")+1:]))
	var user, system time.Duration // in hundredths of a second
	_, err = fmt.Sscan(fields[11]+" "+fields[12], &user, &system)
	return (user + system) * 10 * time.Millisecond, err
}
