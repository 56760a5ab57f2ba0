package e2e

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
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

// echoContract copies a payload into every part of an event that can contain arbitrary JSON: the
// policy request, the result and the preview. The service drops the connection if "lose" is set.
const echoContract = `
name: NAME
version: 1
input: {type: object, required: [data], additionalProperties: false, properties: {data: {}, lose: {type: boolean}}}
resource: echo
exposes: [data]
cost: {}
adapter: {kind: http, method: POST, url: URL/echo}
outcomes: [{when: response.status == 200, outcome: succeeded, means: completed, result: response.json}]
preview: {query: {url: URL/preview}, show: response.json, guarantees: Nothing., checked_again: Nothing.}
reconcile:
  query: {url: URL/unavailable}
  rules: [{when: response.status == 200, outcome: succeeded}]
`

// nestedJSON returns a value that is nested to the given depth.
func nestedJSON(depth int) string {
	return strings.Repeat(`{"a":`, depth) + "1.5" + strings.Repeat("}", depth)
}

// startEchoLedger starts a node with the operations "echo" and "sealed", and opens the task "bills".
func startEchoLedger(t *testing.T) (dir, backup string, node *backgroundCmd) {
	t.Helper()
	service := testkit.StartService(t, func(w http.ResponseWriter, r *http.Request) {
		switch body, _ := io.ReadAll(r.Body); {
		case r.URL.Path == "/preview":
			_, _ = io.WriteString(w, nestedJSON(events.MaxDepth+6))
		case r.URL.Path == "/unavailable":
			w.WriteHeader(http.StatusServiceUnavailable)
		case strings.Contains(string(body), `"lose":true`):
			panic(http.ErrAbortHandler)
		default:
			_, _ = w.Write(body)
		}
	})
	dir, backup = newLedgerDir(t), t.TempDir()
	contract := strings.ReplaceAll(echoContract, "URL", service.URL)
	writeFileInDir(t, dir, "operations/echo.yaml", strings.Replace(contract, "NAME", "echo", 1)+"payload: plain\n")
	writeFileInDir(t, dir, "operations/sealed.yaml", strings.Replace(contract, "NAME", "sealed", 1)+"payload: protected\n")
	writeFileInDir(t, dir, "effectd.yaml", "backup: "+backup+"\nbackup_every: 250ms\n")
	editFile(t, filepath.Join(dir, "policy.cedar"), func(text string) string {
		return text + `permit (principal in Role::"producer", action == Action::"preview", resource);`
	})
	node = serve(t, dir, "--api", "127.0.0.1:0")
	effectd(t, "task", "open", "bills", "--holder", "main/producer", "--data", dir).want(t, 0)
	return dir, backup, node
}

// Whatever the ledger accepts can be verified in every form in which it leaves the ledger.
func TestAcceptedInputCanBeVerified(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, backup, node := startEchoLedger(t)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	request := func(command, operation, step, payload string, flags ...string) cmdResult {
		t.Helper()
		return do(append([]string{command, "--json", "-t", "bills", "-o", operation, "--run-id", operation, "--step", step, payload}, flags...)...)
	}
	// The request and the payload each add one level around the data.
	const deepest = events.MaxDepth - 2
	request("submit", "echo", "too deep", `{"data":`+nestedJSON(deepest+1)+`}`).want(t, 1).wantStderr(t, "invalid_payload", "64 levels")
	var effects []wire.Effect
	for i, data := range []string{
		nestedJSON(deepest), nestedJSON(45), strings.Repeat("[", deepest) + strings.Repeat("]", deepest),
		`"` + strings.Repeat("x", 60<<10) + `"`,
		`[9007199254740991,-9007199254740991,1e-7,5e-324,-0,0.1,1E3,null]`,
		`{"\ud83d\ude00":1,"\ue000":"\u0000\u001b\u007f\u2028\ufeff\u202e<\\","":{"version":0},"__extn":{"fn":"ip"}}`,
	} {
		for _, operation := range []string{"echo", "sealed"} {
			r := request("submit", operation, fmt.Sprint(i), `{"data":`+data+`}`, "--wait", "terminal")
			effects = append(effects, decodeJSON[wire.Effect](t, r.want(t, 0)))
		}
	}
	previewed := decodeJSON[wire.Effect](t, request("prepare", "echo", "previewed", `{"data":1}`).want(t, 0))
	if want := nestedJSON(events.MaxDepth + 6); string(previewed.Preview) != want {
		t.Errorf("preview = %s (%+v), want %s", previewed.Preview, previewed.Previewed, want)
	}
	lost := decodeJSON[wire.Effect](t, request("submit", "echo", "lost", `{"data":1,"lose":true}`, "--wait", "terminal").want(t, int(cli.ExitUnknown)))
	do("settle", string(lost.EffectID), "--outcome", "succeeded", "--yes", "--evidence",
		`{"source":"bank","reference":"1","data":`+nestedJSON(deepest)+`}`).want(t, 0)
	for _, x := range append(effects, previewed, lost) {
		do("verify", "--passport", writeTempFile(t, "passport.json", do("export", "--effect", string(x.EffectID)).want(t, 0).out)).want(t, 0)
		do("history", string(x.EffectID)).want(t, 0)
	}
	export := filepath.Join(t.TempDir(), "log.jsonl.zst")
	do("export", "--out", export).want(t, 0)
	do("verify", "--head", "latest").want(t, 0)
	awaitSettledInBackup(t, backup, len(effects)+1)
	stopNode(t, node)
	do("verify", "--export", export).want(t, 0)
	do("verify", "--export", filepath.Join(backup, "log.jsonl")).want(t, 0)
	do("rebuild").want(t, 0)
}

// An effect that was queried for months has a proof that does not fit in one message.
func TestPassportOfLongHistoryVerifies(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	dir, _, _ := startEchoLedger(t)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	id := decodeJSON[wire.Effect](t, do("submit", "--json", "-t", "bills", "-o", "echo", "--wait", "terminal", `{"data":1,"lose":true}`).want(t, int(cli.ExitUnknown))).EffectID
	operator := openClient(t, client.Config{Data: dir, User: "operator"})
	const queries = 1500
	for range queries {
		if _, err := operator.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: id}); err != nil {
			t.Fatal(err)
		}
	}
	_, err := client.Call[wire.InclusionRequest, wire.Inclusion](t.Context(), operator, wire.ProofInclusion, wire.InclusionRequest{EffectID: id, TimeoutMS: waitTimeout.Milliseconds()})
	if refusal := (*wire.Error)(nil); !errors.As(err, &refusal) || refusal.Code != wire.RecordTooLarge {
		t.Fatalf("proof in one message: error = %v, want record_too_large", err)
	}
	if _, err = operator.Inclusion(t.Context(), wire.InclusionRequest{EffectID: id, Head: "forged", Limit: 1}); !strings.Contains(fmt.Sprint(err), "invalid_request: head") {
		t.Errorf("proof for a forged head: error = %v, want invalid_request for the head", err)
	}
	passport := writeTempFile(t, "passport.json", do("export", "--effect", string(id)).want(t, 0).out)
	if got, want := runVerify(t, 0, "--passport", passport, "--data", dir).Events, int64(5+2*queries); got != want {
		t.Errorf("the passport has %d events, want %d", got, want)
	}
}

// Every interface refuses an oversized request with record_too_large and the limit that it exceeds.
func TestOversizedRequestNamesTheLimit(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, _, node := startEchoLedger(t)
	url, token := parseReadyLine(t, node).APIURL, issueToken(t, dir, "producer").Token
	clients := map[string]*client.Client{
		"NATS": openClient(t, client.Config{Data: dir, User: "producer"}),
		"HTTP": openClient(t, client.Config{APIURL: url, Token: token}),
	}
	agents := map[string]*testAgent{
		"stdio": connectAgent(t, dir, "--profile", "ordinary"),
		"HTTP":  connectAgentOverTransport(t, &sdk.StreamableClientTransport{Endpoint: startMCPHTTPServer(t, dir, "--open-loopback", "--profile", "ordinary")}),
	}
	for size, limit := range map[int]string{64<<10 - 100: "65536 bytes", 1 << 20: "65536 bytes", 5 << 20: "2097152 bytes"} {
		payload := events.Raw(`{"data":"` + strings.Repeat("x", size) + `"}`)
		check := func(through, got string) {
			t.Helper()
			if !strings.Contains(got, "record_too_large") || !strings.Contains(got, limit) {
				t.Errorf("%d bytes through %s: got %.300q, want record_too_large and %q", size, through, got, limit)
			}
		}
		for _, command := range [][]string{{"submit", "--data", dir}, {"prepare", "--data", dir}, {"submit", "--api-url", url}} {
			cli := invocation{stdin: string(payload), env: map[string]string{}}
			if command[1] == "--api-url" {
				cli.env["EFFECTD_TOKEN"] = token
			}
			check(strings.Join(command, " "), cli.run(t, append(command, "--json", "-t", "bills", "-o", "echo", "-")...).want(t, 1).out)
		}
		if size >= 1<<20 { // the queue stores a smaller request, and the ledger denies it later
			check("the queue", effectdWithStdin(t, string(payload), "submit", "--queue", "--data", dir, "-t", "bills", "-o", "echo", "-").want(t, 1).err)
		}
		for name, c := range clients {
			result, err := c.Do(t.Context(), client.Request{Task: "bills", Run: "r", Step: "s", Operation: "echo", Payload: map[string]string{"data": strings.Repeat("x", size)}})
			if r, isRefused := result.(client.Refused); isRefused {
				err = wire.NewError(r.Code, r.Message)
			} else if !errors.Is(err, client.ErrInvalid) || !errors.Is(err, nats.ErrMaxPayload) || !errors.As(err, new(*wire.Error)) {
				t.Errorf("Do over %s: error = %v, want ErrInvalid, ErrMaxPayload and a refusal", name, err)
			}
			check("Do over "+name, fmt.Sprint(err))
		}
		for name, agent := range agents {
			r := agent.call(t, "echo", map[string]any{"step": "s", "payload": map[string]string{"data": strings.Repeat("x", size)}})
			check("MCP over "+name, string(r.Code)+" "+r.text)
		}
	}
}

// openClient returns a client that is closed when the test ends.
func openClient(t *testing.T, cfg client.Config) *client.Client {
	t.Helper()
	c, err := client.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}
