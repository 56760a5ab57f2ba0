//go:build system || soak

package servicetest

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/go-json-experiment/json"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/cmd/effectd/internal/bench"
	"github.com/effectd/effectd/events/testkit"
)

// BenchmarkWrappedRead reads a file from the filesystem server, in turn directly and through its
// wrapped entry. It reports the medians, and how many effects of `effectd bench` the difference is.
//
// The last result was 10.8 ms instead of 2.5 ms.
func BenchmarkWrappedRead(b *testing.B) {
	fatal := func(err error) {
		if b.Helper(); err != nil {
			b.Fatal(err)
		}
	}
	server, err := filepath.Abs("../../../../bin/services/" + officialServers + "filesystem/dist/index.js")
	if _, missing := os.Stat(server); err != nil || missing != nil {
		b.Skip("the filesystem server is not installed: run .ci/services")
	}
	program := testkit.Effectd(b)
	project, data := b.TempDir(), b.TempDir()
	effectd := func(args ...string) []byte {
		out, err := exec.Command(program, args...).Output()
		fatal(err)
		return out
	}
	direct := serverEntry{Command: "node", Args: []string{server, project}}
	file := struct {
		Servers map[string]serverEntry `json:"mcpServers"`
	}{map[string]serverEntry{"files": direct}}
	text, err := json.Marshal(file)
	fatal(err)
	fatal(os.WriteFile(project+"/.mcp.json", text, 0o600))
	clear(file.Servers)
	fatal(json.Unmarshal(effectd("wrap", project+"/.mcp.json", "--read-only", "read_text_file", "--data", data), &file))
	defer effectd("stop", "--data", data)

	var sessions []*sdk.ClientSession
	for _, e := range []serverEntry{direct, file.Servers["files"]} {
		s, err := sdk.NewClient(&sdk.Implementation{Name: "bench"}, nil).Connect(b.Context(), &sdk.CommandTransport{Command: exec.Command(e.Command, e.Args...)}, nil)
		fatal(err)
		defer s.Close()
		sessions = append(sessions, s)
	}
	var times [2][]float64
	for b.Loop() {
		for i, s := range sessions {
			start := time.Now()
			r, err := s.CallTool(b.Context(), &sdk.CallToolParams{Name: "read_text_file", Arguments: map[string]string{"path": ".mcp.json"}})
			if fatal(err); r.IsError {
				b.Fatalf("the read failed: %+v", r.Content[0])
			}
			times[i] = append(times[i], time.Since(start).Seconds()*1000)
		}
	}
	median := func(ms []float64) float64 { return slices.Sorted(slices.Values(ms))[len(ms)/2] }
	var report bench.Result
	fatal(json.Unmarshal(effectd("bench", "--json", "--in-flight", "1", "--duration", "2s"), &report))
	effect := report.Rows[0].SettledMS.P50
	b.ReportMetric(median(times[0]), "direct-ms")
	b.ReportMetric(median(times[1]), "wrapped-ms")
	b.ReportMetric(effect, "effect-ms")
	b.ReportMetric((median(times[1])-median(times[0]))/effect, "effects-added")
}
