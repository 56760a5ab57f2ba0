//go:build system || soak

package servicetest

import (
	"bytes"
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// BenchmarkQuestionsToExport measures the commands that answer from an export's state. It takes the
// same variables as [BenchmarkHistoryOfExport].
//
// With 20,000 and 200,000 effects, `get`, `list` and `task get` took about 5 s and 54 to 72 s of CPU time, within
// 587 MiB. `report` took 9 s and 114 s, within 203 MiB.
func BenchmarkQuestionsToExport(b *testing.B) {
	tiertest.System(b)
	large := must(strconv.Atoi(cmp.Or(benchSetting("EFFECTS"), "200000")))(b)
	program := benchSetting("PROGRAM")
	if program == "" {
		program = testkit.Effectd(b)
	}
	sizes := []int{large / 10, large}
	files := writeExports(b, sizes)
	for name, command := range map[string]string{
		"customer": "list --field account=a --csv", // every effect matches
		"invoice":  "get --run-id shared --step 0",
		"unknown":  "list --state unknown --as-of 2200-01-01",
		"task":     "task get big --as-of 2200-01-01",
		"report":   "report --by month,operation",
	} {
		for i, size := range sizes {
			peak, cpu, out := measureCommand(b, program, append(strings.Fields(command), "--export", files[i]))
			if rows := bytes.Count(out, []byte("\n")) - 1; name == "customer" && rows != size {
				b.Errorf("the list has %d rows, want %d", rows, size)
			}
			b.ReportMetric(peak, fmt.Sprintf("%s-%d-MiB", name, size))
			b.ReportMetric(cpu.Seconds(), fmt.Sprintf("%s-%d-cpu-s", name, size))
		}
	}
	b.ReportMetric(0, "ns/op")
}
