package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// The usual ways of asking for help or the version all work, and a malformed flag value produces an
// error that explains what is wrong with it.
func TestMalformedFlagErrors(t *testing.T) {
	t.Parallel()
	effectd(t, "help").want(t, 0).wantStdout(t, "Start here:")
	effectd(t, "help", "task", "open").want(t, 0).wantStdout(t, "--budget")
	effectd(t, "--version").want(t, 0).wantStdout(t, "effectd")
	for typed, says := range map[string]string{
		"list --limit 010":                    `"010" is not a valid integer`,
		"task open t -b notes=010":            `notes: "010" is not a valid integer`,
		"task open t -b notes=1,000":          "notes=1,000: commas are used to separate units, so write the number without them, as in notes=1000",
		"task open t -b notes=1.000":          `notes: "1.000" is not a valid integer`,
		"task open t -b notes":                `"notes" must have the form UNIT=N`,
		"task open t --exposure a=2,notes=":   `"notes=" must have the form UNIT=N`,
		"submit -t t -o o --max-cost a=1e3 0": `a: "1e3" is not a valid integer`,
		"submit -t t -o o --timeout 5 0":      "5 has no unit; write 5s for seconds",
		"submit -t t -o o --timeout 1,5s 0":   "1,5s contains a comma",
		"submit -t t -o o --expires 2M 0":     "2M: months differ in length, so write a number of days: 60d",
		"submit -t t -o o --expires 5min 0":   "5min is not a valid duration; write 5m",
		"task open t --expires 2030-31-01":    "2030-31-01 is not a valid date: expected a date in YYYY-MM-DD format",
		"list --since 2026-12-22T10:00":       "the time zone is missing; for UTC, write 2026-12-22T10:00:00Z",
		"list —json":                          "— (U+2014) is used instead of --",
		"watch --from 1w":                     "write a number of days: 7d",
	} {
		effectd(t, strings.Fields(typed)...).want(t, 2).wantStderr(t, says)
	}
	wrong := effectd(t, "list", "--json", "--colour").want(t, 2)
	if text := wrong.out + wrong.err; !strings.HasPrefix(strings.TrimSpace(text), "{") {
		t.Errorf("with --json, a usage error is printed as %q", text)
	}
}

// Commands accept files with byte-order marks and CRLF line endings wherever it is safe to do so.
// When they reject such a file, the error explains why.
func TestBOMAndCRLFAreAcceptedWhereSafe(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	const payload = `{"account":"alice","amount":10}`
	save := func(text string) string {
		t.Helper()
		file := filepath.Join(t.TempDir(), "payload.json")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return "@" + file
	}
	var first wire.Effect
	for i, text := range []string{payload, "\ufeff" + payload, payload + "\r\n", "\r\n" + payload} {
		e := decodeJSON[wire.Effect](t, do("submit", "--json", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "1", "--wait", "terminal", save(text)).want(t, 0))
		if i == 0 {
			first = e
		} else if e.EffectID != first.EffectID {
			t.Errorf("%q was treated as another request", text)
		}
	}
	key := filepath.Join(dir, "keys", "producer.nk")
	seed, err := os.ReadFile(key)
	if err == nil {
		err = os.WriteFile(key, []byte("\ufeff"+string(seed)+"\r\n"), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	do("get", string(first.EffectID), "--as", "producer").want(t, 0)
	do("submit", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "2", save(encodeUTF16LE(payload))).want(t, 1).wantStderr(t, "UTF-16")
	do("submit", "-t", "shop", "-o", "charge", "{\"account\": \"alice\",\n \"amount\": ten}").want(t, 1).wantStderr(t, "strings must be enclosed in double quotes at /amount (line 2, column 12)")
	shown := strings.Fields(do("task", "get", "shop").want(t, 0).out[strings.Index(do("task", "get", "shop").out, "expires"):])
	do("list", "--until", shown[1]+" "+shown[2]).want(t, 0).wantStdout(t, string(first.EffectID))

	export := filepath.Join(t.TempDir(), "log.jsonl")
	do("export", "--out", export).want(t, 0)
	log, err := os.ReadFile(export)
	if err != nil {
		t.Fatal(err)
	}
	for says, text := range map[string]string{
		"this copy of the export was converted": strings.ReplaceAll(string(log), "\n", "\r\n"),
		"this copy of the export was edited":    string(log) + "\n",
		"a byte-order mark":                     "\ufeff" + string(log),
		"converted to UTF-16":                   encodeUTF16LE(string(log)),
	} {
		if err := os.WriteFile(export, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if r := effectd(t, "verify", "--export", export).want(t, 4); !strings.Contains(r.out+r.err, says) {
			t.Errorf("the output lacks %q: %s%s", says, r.out, r.err)
		}
	}
	if n, again := service.Charges(); n != 1 || again != 0 {
		t.Errorf("%d charges, %d sent again, want 1", n, again)
	}
}

// encodeUTF16LE encodes ASCII text as little-endian UTF-16 with a byte-order mark, which is how
// PowerShell saves files.
func encodeUTF16LE(text string) string {
	var out strings.Builder
	out.WriteString("\xff\xfe")
	for i := range len(text) {
		out.Write([]byte{text[i], 0})
	}
	return out.String()
}
