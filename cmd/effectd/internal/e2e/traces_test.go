package e2e

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/tracecontext"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A fakeTraceCollector is a fake OpenTelemetry collector that accepts OTLP traces.
type fakeTraceCollector struct {
	*httptest.Server
	mu    sync.Mutex
	raw   []byte
	spans []*otlp.Span
}

func newFakeTraceCollector(t *testing.T) *fakeTraceCollector {
	r := &fakeTraceCollector{}
	r.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		body, err := io.ReadAll(q.Body)
		if q.Header.Get("Content-Encoding") == "gzip" {
			var packed *gzip.Reader
			if packed, err = gzip.NewReader(bytes.NewReader(body)); err == nil {
				body, err = io.ReadAll(packed)
			}
		}
		var got collector.ExportTraceServiceRequest
		if err != nil || q.URL.Path != "/v1/traces" || proto.Unmarshal(body, &got) != nil {
			http.Error(w, "no traces", http.StatusBadRequest)
			return
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.raw = append(r.raw, body...)
		for _, about := range got.ResourceSpans {
			for _, scope := range about.ScopeSpans {
				r.spans = append(r.spans, scope.Spans...)
			}
		}
	}))
	t.Cleanup(r.Close)
	return r
}

// awaitSpans waits until a span with each of the given names has been received for the trace.
func (r *fakeTraceCollector) awaitSpans(t *testing.T, trace string, names ...string) map[string]*otlp.Span {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(10 * time.Millisecond) {
		found := map[string]*otlp.Span{}
		r.mu.Lock()
		for _, s := range r.spans {
			if hex.EncodeToString(s.TraceId) == trace {
				found[s.Name] = s
			}
		}
		r.mu.Unlock()
		if !slices.ContainsFunc(names, func(n string) bool { return found[n] == nil }) {
			return found
		}
		if time.Now().After(deadline) {
			t.Fatalf("the trace has the spans %v, want %v", found, names)
		}
	}
}

const tracedChargeContract = `
name: charge
version: 1
input: {type: object, required: [account], additionalProperties: false, properties: {account: {type: string}}}
resource: account/${payload.account}
exposes: [account]
cost: {}
adapter: {kind: http, method: POST, url: URL/charges, headers: {Authorization: "${secret.CHARGE_TOKEN}"}}
secrets: [CHARGE_TOKEN]
outcomes: [{when: response.status == 200, outcome: succeeded, means: completed}]
reconcile:
  query: {method: GET, url: "URL/charges?key=${idempotency_key}"}
  rules: [{when: response.status == 200, outcome: succeeded}]
`

const tracedShipContract = `
name: ship
version: 1
payload: plain
input: {type: object}
resource: order
cost: {}
adapter: {kind: nats}
outcomes: [{when: response.status == 200, outcome: succeeded, means: completed}]
`

// Each effect produces a single trace. The trace covers the producer's request, the approval and
// the send, and also the reconciliation that takes place after the node restarts.
func TestEffectProducesSingleTrace(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	const trace, token = "0af7651916cd43dd8448eb211c80319c", "secret-token"
	const parent = "00-" + trace + "-b7ad6b7169203331-01"
	// receives the `traceparent` header of each request to the service
	asked := make(chan string, 8)
	service := testkit.StartService(t, func(w http.ResponseWriter, r *http.Request) {
		asked <- r.Header.Get("traceparent")
		if state := r.Header.Get("tracestate"); state != "vendor=1" {
			t.Errorf("%s %s has the tracestate %q", r.Method, r.URL.Path, state)
		}
		if r.Method == http.MethodPost {
			w.WriteHeader(http.StatusBadGateway)
		}
	})
	collects := newFakeTraceCollector(t)

	dir := newLedgerDir(t)
	policy, err := os.ReadFile(filepath.Join(dir, "policy.cedar"))
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"operations/charge.yaml": strings.ReplaceAll(tracedChargeContract, "URL", service.URL), "operations/ship.yaml": tracedShipContract, "secrets/CHARGE_TOKEN": token,
		"policy.cedar": string(policy) + `
permit (principal in Role::"producer", action == Action::"request_approval", resource);
@id("looked-at") forbid (principal, action == Action::"commit", resource == Operation::"charge");`,
	} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	run := func() *backgroundCmd {
		cmd := exec.Command(testkit.Effectd(t), "serve", "--data", dir, "--listen", "127.0.0.1:0", "--json")
		cmd.Env = append(os.Environ(), "OTEL_EXPORTER_OTLP_ENDPOINT="+collects.URL, "OTEL_BSP_SCHEDULE_DELAY=50")
		return startChildProcess(t, cmd)
	}
	node := run()
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "shop", "--holder", "main/producer").want(t, 0)

	as := func(who string) *client.Client {
		c, err := client.Dial(nodeURL(t, dir), filepath.Join(dir, "keys", who+".nk"), "main", events.Principal(who))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return c
	}
	submit := func(operation, payload string) wire.Effect {
		t.Helper()
		m := &nats.Msg{Subject: "effects.api.main.producer.effect.submit", Header: nats.Header{"Traceparent": {parent}, "Tracestate": {"vendor=1"}},
			Data: fmt.Appendf(nil, `{"task_id":"shop","operation":%q,"run_id":"r","causal_id":%q,"payload":%s,"wait":"none"}`, operation, operation, payload)}
		reply, err := as("producer").Conn().RequestMsg(m, waitTimeout)
		if err != nil {
			t.Fatal(err)
		}
		return decodeJSON[wire.Effect](t, cmdResult{out: string(reply.Data) + "\n"})
	}
	charge := submit("charge", `{"account":"alice"}`)
	do("approve", "--yes", string(charge.EffectID)).want(t, 0)
	do("get", string(charge.EffectID), "--wait", "terminal").want(t, 3)

	spans := collects.awaitSpans(t, trace, "effect.submit", "permit", "admit", "claim", "send", "unknown")
	if got := hex.EncodeToString(spans["effect.submit"].ParentSpanId); got != "b7ad6b7169203331" {
		t.Errorf("the request's parent span is %s", got)
	}
	for _, name := range []string{"permit", "admit", "claim", "send", "unknown"} {
		if !bytes.Equal(spans[name].ParentSpanId, spans["effect.submit"].SpanId) {
			t.Errorf("%s is not a child of the request's span", name)
		}
	}
	if got, want := <-asked, "00-"+trace+"-"+hex.EncodeToString(spans["send"].SpanId)+"-01"; got != want {
		t.Errorf("the send has the traceparent %s, want %s", got, want)
	}

	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Fatalf("exit code %d\n%s", code, node.errs)
	}
	node = run()
	do("reconcile", string(charge.EffectID)).want(t, 0)
	spans = collects.awaitSpans(t, trace, "reconcile", "settle")
	if got, want := <-asked, "00-"+trace+"-"+hex.EncodeToString(spans["reconcile"].SpanId)+"-01"; got != want {
		t.Errorf("the query has the traceparent %s, want %s", got, want)
	}

	executes := make(chan string, 1)
	ctx, stop := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() {
		served <- as("executor").Execute(ctx, "ship", func(ctx context.Context, _ wire.ExecRequest) wire.ExecReply {
			executes <- tracecontext.Of(ctx)
			return wire.ExecReply{Status: 200}
		})
	}()
	defer func() { stop(); <-served }()
	for n := 0; ; n++ { // retry until the executor has subscribed
		payload := fmt.Sprintf(`{"n":%d}`, n)
		x := decodeJSON[wire.Effect](t, do("submit", "-t", "shop", "-o", "ship", "--wait", "terminal", "--json", payload))
		if x.Outcome == events.OutcomeSucceeded {
			break
		}
	}
	if own := <-executes; len(own) != len(parent) {
		t.Errorf("a request without a trace got the traceparent %q, want a generated one", own)
	}
	submit("ship", `{}`)
	if got := <-executes; !strings.HasPrefix(got, "00-"+trace) {
		t.Errorf("the executor got the traceparent %q", got)
	}
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Fatalf("exit code %d\n%s", code, node.errs)
	}
	collects.mu.Lock()
	defer collects.mu.Unlock()
	for _, hidden := range []string{"alice", "account", token} {
		if bytes.Contains(collects.raw, []byte(hidden)) {
			t.Errorf("the traces contain %q", hidden)
		}
	}
	do("verify").want(t, 0)
}
