package batch

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit"
)

// BenchmarkCommand measures the time and the peak memory of `effectd submit --from`, for a new file and
// for the same file again. Run it with -benchtime 1x.
//
// The last result for 10,000 rows was 15 s and 107 MiB.
func BenchmarkCommand(b *testing.B) {
	program := testkit.Build(b, "../..", filepath.Join(b.TempDir(), "effectd"))
	for _, rows := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(rows), func(b *testing.B) {
			f, file := start(b, "limits: {profile: service, log_bytes: 4GiB}\n"), filepath.Join(b.TempDir(), "invoices.csv")
			f.must(os.WriteFile(file, []byte(head+strings.Join(invoices("INV", rows), "")), 0o600))
			for _, pass := range []string{"first", "again"} {
				cmd := exec.CommandContext(b.Context(), program, "submit", "--data", f.data, "--from", file, "-t", "jan", "-o", "pay", "--run-id", "r",
					"--step-column", "invoice", "--money", "amount=EUR", "--yes", "--wait", "terminal", "--out", file+".out")
				var out strings.Builder
				cmd.Stdout, cmd.Stderr = &out, &out
				began := time.Now()
				f.must(cmd.Start())
				b.ReportMetric(followPeakMiB(cmd.Process.Pid), pass+"-MiB")
				if err := cmd.Wait(); err != nil {
					b.Fatalf("got %v, want success\n%s", err, &out)
				}
				b.ReportMetric(time.Since(began).Seconds(), pass+"-s")
			}
			f.wantPaidOnce(rows)
		})
	}
}

// followPeakMiB returns when a process has exited. The figure of wait4 would include the parent's memory.
func followPeakMiB(pid int) float64 {
	for kib := 0.0; ; time.Sleep(20 * time.Millisecond) {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		_, peak, isRunning := strings.Cut(string(status), "VmHWM:")
		if !isRunning {
			return kib / 1024
		}
		fmt.Sscan(peak, &kib)
	}
}
