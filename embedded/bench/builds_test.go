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
	round    int // effects in one round
	isOnce   bool
}

// BenchmarkBuilds runs two binaries as nodes, and gives each one round of effects in every iteration.
// It reports the medians of the new build's ratios to the old one, and logs their ranges.
func BenchmarkBuilds(b *testing.B) {
	if *oldProgram == "" || *newProgram == "" {
		b.Skip("needs -old and -new")
	}
	for _, load := range []buildLoad{{"1", 1, 250, false}, {"64", 64, 3000, false}, {"512", 512, 3000, false}, {"once", 1, 200, true}} {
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
	ledger            *growthRun
	calls             *timedCalls
	cpuSoFar          time.Duration
	rates, cpu, peaks []float64
}

// startBuild starts a node and warms it up. The binary creates the ledger, in a log format that it knows.
func startBuild(b *testing.B, program string, load buildLoad) *runningBuild {
	g := &growthRun{GrowthOptions: GrowthOptions{Program: program}, data: filepath.Join(b.TempDir(), "data")}
	if load.isOnce {
		g.contract = callerContract + "payload: protected\n" // as under effectd dev
	} else if *keepAlive {
		g.contract = strings.Replace(contract, "  method:", "  keep_alive: 2s\n  method:", 1)
	}
	create := exec.CommandContext(b.Context(), program, "init", "--data", g.data)
	create.Env = child.Environ()
	if output, err := create.CombinedOutput(); err != nil {
		b.Fatalf("%s init: %v: %s", program, err, output)
	}
	b.Cleanup(func() { g.close() })
	stopOn(b, g.serve(b.Context()))
	clients, err := g.dial()
	stopOn(b, err)
	b.Cleanup(func() { closeAll(clients) })
	r := &runningBuild{buildLoad: load, ledger: g, calls: newSubmitCalls(b.Context(), clients)}
	if load.isOnce {
		r.calls = newOnceCalls(b.Context(), clients, func() error { return nil })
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
	if sends := r.ledger.sends.Load(); !r.isOnce && sends != int64(r.calls.calls) {
		return fmt.Errorf("the service received %d requests, want %d", sends, r.calls.calls)
	}
	cpu, err := readCPUTime(r.ledger.data)
	if err != nil {
		return err
	}
	r.cpu, r.cpuSoFar = append(r.cpu, float64((cpu-r.cpuSoFar).Microseconds())/float64(r.round)), cpu
	peak, err := r.ledger.node.Peak()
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
