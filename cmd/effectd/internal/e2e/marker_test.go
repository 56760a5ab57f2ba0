package e2e

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/wire"
)

const (
	// markedInput hides `text`. The field `how` selects the service's behavior.
	markedInput = `
version: 1
input:
  type: object
  required: [how, text]
  additionalProperties: false
  properties: {how: {type: string, minLength: 1}, text: {type: string, maxLength: 80}}
resource: note/${payload.how}
exposes: [how]
payload: protected
`
	// markedHTTP puts the hidden field in the body and a header, and records everything that the service echoes.
	markedHTTP = `
adapter: {kind: http, method: POST, url: "URL/${payload.how}", headers: {X-Text: "${payload.text}"}}
idempotency: {header: Idempotency-Key}
outcomes:
  - {when: response.status == 200, outcome: succeeded, provider_ref: response.json.id, result: response.json}
  - {when: response.status == 402, outcome: failed, provider_ref: response.json.id, result: "{'a': 1}[response.json.id]"}
  - {when: response.status == 429, outcome: no_effect, retry: true, result: response.json}
reconcile:
  query: {method: GET, url: "URL/${payload.how}?key=${idempotency_key}", headers: {X-Text: "${payload.text}"}}
  rules: [{when: response.status == 200 && response.json.key == idempotency_key, outcome: succeeded, provider_ref: response.json.id}]
preview:
  query: {url: "URL/${payload.how}", headers: {X-Text: "${payload.text}"}}
  show: response.json
  guarantees: nothing
  checked_again: nothing
secrets: [HOOK]
webhook:
  verify: {scheme: hmac_sha256, secret: HOOK, header: X-Signature}
  key: request.json.key
  rules: [{when: request.json.type == "paid", outcome: succeeded, provider_ref: request.json.id, result: request.json}]
`
	markedProgram = "#!/bin/sh\ninput=$(cat)\necho \"$input\"\necho \"cannot use $input\" >&2\ncase $input in *fails*) exit 7;; esac\n"
	markedAPI     = `{"openapi": "3.0.3", "info": {"title": "Mail", "version": "1"}, "paths": {"/plain": {"post": {"operationId": "imported",
  "requestBody": {"required": true, "content": {"application/json": {"schema": {"type": "object", "required": ["text"],
    "properties": {"text": {"type": "string"}}}}}}, "responses": {"200": {"description": "Sent"}}}}}}`
	markedPolicy = `
permit (principal in Role::"producer", action in [Action::"request_approval", Action::"preview"], resource);
forbid (principal, action == Action::"commit", resource) when { context.target == "note/asks" };
forbid (principal, action in [Action::"commit", Action::"request_approval"], resource) when { context.target == "note/forbidden" };
`
)

// A markedLedger is a node with a backup, notifications and traces, and a service that echoes hidden fields.
type markedLedger struct {
	*markerHunt
	backup, token string
	node          *backgroundCmd
	ready         embedded.Ready
	traces        *fakeTraceCollector
	received      sync.Map // the ways in whose markers have reached the service
}

var markerWay = regexp.MustCompile(markerStem + `-([a-z0-9-]+)`)

func (l *markedLedger) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	if m := markerWay.FindSubmatch(body); m != nil {
		l.received.Store(string(m[1]), true)
		l.forbidDigests(string(body))
	}
	text := cmp.Or(r.Header.Get("X-Text"), string(body))
	status, echo := http.StatusOK, map[string]string{"id": "id " + text, "key": r.URL.Query().Get("key"), text: text}
	switch how := strings.TrimPrefix(r.URL.Path, "/"); {
	case how == "base64":
		echo["id"] = base64.StdEncoding.EncodeToString([]byte(text))
	case how == "digest":
		echo["id"] = fmt.Sprintf("%x", sha256.Sum256([]byte(text)))
	case how == "escaped":
		echo["id"] = url.QueryEscape(text)
	case how == "declines":
		status = http.StatusPaymentRequired
	case how == "busy":
		status = http.StatusTooManyRequests
	case how == "fails", how == "recovers" && r.Method == http.MethodPost:
		status = http.StatusInternalServerError
	case how == "redirects":
		status = http.StatusFound
		w.Header().Set("Location", "/plain?text="+url.QueryEscape(text))
	case how == "garbles":
		conn, _, _ := http.NewResponseController(w).Hijack()
		_, _ = fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Length: %s\r\n\r\n", text)
		_ = conn.Close()
		return
	case strings.HasSuffix(how, "Messages.json"):
		form, _ := url.ParseQuery(text)
		status, echo = http.StatusCreated, map[string]string{"sid": "SM1", "status": "sent", "body": form.Get("Body")}
	case r.Method == http.MethodPut: // as S3 does
		w.Header().Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum(body)))
	}
	answer := events.CanonicalOf(echo)
	l.forbidDigests(string(answer))
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Echo", url.QueryEscape(text))
	w.WriteHeader(status)
	_, _ = w.Write(answer)
}

func openMarkedLedger(t *testing.T) *markedLedger {
	dir, scratch := newLedgerDir(t), t.TempDir()
	l := &markedLedger{markerHunt: newMarkerHunt(t, dir), backup: filepath.Join(scratch, "backup"), traces: newFakeTraceCollector(t)}
	service := testkit.StartService(t, l.ServeHTTP).URL
	receiver := testkit.StartService(t, func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		l.show("a notification", string(body))
	}).URL
	program := filepath.Join(scratch, "program")
	mustGet(0, cmp.Or(os.WriteFile(program, []byte(markedProgram), 0o700), os.MkdirAll(filepath.Join(dir, "secrets"), 0o700)))(t)
	ship := func(name string) string {
		return regexp.MustCompile(`url: https://[^/]+`).ReplaceAllString(contractText(t, name), "url: "+service)
	}
	closed := fmt.Sprintf("http://127.0.0.1:%d", porttest.Free(t))
	for name, text := range map[string]string{
		"note":   "name: note" + markedInput + strings.ReplaceAll(markedHTTP, "URL", service),
		"down":   "name: down" + markedInput + strings.ReplaceAll(markedHTTP, "URL", closed),
		"waits":  "name: waits\nkeep_trying: true\nexpires: 1h" + markedInput + strings.ReplaceAll(markedHTTP, "URL", closed),
		"costly": "name: costly\ncost: {messages: \"payload.how == 'plain' ? {'a': 1}[payload.text] : 1\"}" + markedInput + strings.ReplaceAll(markedHTTP, "URL", service),
		"counts": "name: counts" + markedInput + "adapter: {kind: http, method: POST, url: " + service + "/plain, body: \"{'n': payload.how == 'plain' ? int(payload.text) : 1}\"}\n" +
			"outcomes: [{when: response.status == 200, outcome: succeeded}]",
		"program": fmt.Sprintf("name: program%sadapter: {kind: exec, argv: [%s], sha256: %s}\noutcomes: [{when: response.status == 0, outcome: succeeded, "+
			"provider_ref: response.json.text}]", markedInput, program, events.DigestBytes([]byte(markedProgram))),
		"file":       fmt.Sprintf("name: file%sadapter: {kind: file, root: %s, path: \"${payload.how}\", content: payload.text}", markedInput, t.TempDir()),
		"twilio-sms": ship("twilio-sms"), "s3-put": ship("s3-put"),
	} {
		writeFileInDir(t, dir, "operations/"+name+".yaml", text)
	}
	for _, name := range []string{"HOOK", "TWILIO_ACCOUNT_SID", "TWILIO_AUTH_TOKEN", "S3_ACCESS_KEY_ID", "S3_SECRET_ACCESS_KEY"} {
		writeFileInDir(t, dir, "secrets/"+name, invoiceSecret)
	}
	effectd(t, "operation", "import", "--openapi", writeFileInDir(t, scratch, "api.json", markedAPI), "--base-url", service, "--out", filepath.Join(dir, "operations")).want(t, 0)
	editFile(t, filepath.Join(dir, "policy.cedar"), func(text string) string { return text + markedPolicy })
	writeFileInDir(t, dir, "effectd.yaml", fmt.Sprintf("backup: %s\nbackup_every: 50ms\nnotify: {url: %s, details: true}\n", l.backup, receiver))

	cmd := exec.Command(testProgram(), serveArgs(dir, []string{"--verbose"})...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "EFFECTD_ROOT_KEY=the root key of a ledger that exists for one test",
		"OTEL_EXPORTER_OTLP_ENDPOINT=" + l.traces.URL, "OTEL_BSP_SCHEDULE_DELAY=50"}
	l.node = startChildProcess(t, cmd).wantReady(t)
	l.ready, l.token = decodeJSON[embedded.Ready](t, cmdResult{out: l.node.first + "\n"}), issueToken(t, dir, "producer").Token
	l.run("task", "open", "bills", "-b", "effects=1000", "-b", "messages=9", "-b", "objects=9", "--holder", "producer").want(t, 0)
	return l
}

func (l *markedLedger) note(way, how string) string {
	return l.payload(way, "text", map[string]any{"how": how})
}

// submit requests a step that is named after its way in. Its output may show the result, which is for the producer.
func (l *markedLedger) submit(operation, way, payload string, flags ...string) cmdResult {
	l.t.Helper()
	r := l.run(append([]string{"submit", "--json", "-t", "bills", "-o", operation, "--run-id", "r", "--step", way, payload}, flags...)...)
	if !strings.Contains(r.out, `"result":`) {
		l.show("the output of submit", r.out+r.err)
	}
	return r
}

func (l *markedLedger) post(path, body string, header http.Header, status int) {
	l.t.Helper()
	r := mustGet(http.NewRequestWithContext(l.t.Context(), http.MethodPost, l.ready.APIURL+path, strings.NewReader(body)))(l.t)
	r.Header = header
	l.showResponse("the HTTP API", http.DefaultClient, r, status)
}

// notify delivers a webhook that echoes a step's marker.
func (l *markedLedger) notify(way, reference string) {
	l.t.Helper()
	key := decodeJSON[wire.Effect](l.t, l.run("get", "--json", "--run-id", "r", "--step", way)).IdempotencyKey
	body := l.payload(way, "text", map[string]any{"type": "paid", "key": key, "id": reference})
	mac := hmac.New(sha256.New, []byte(invoiceSecret))
	mac.Write([]byte(body))
	l.post("/hooks/note", body, http.Header{"X-Signature": {hex.EncodeToString(mac.Sum(nil))}}, http.StatusOK)
}

// sendThroughEveryWayIn returns the ways whose markers must reach the service.
func (l *markedLedger) sendThroughEveryWayIn() []string {
	t := l.t
	l.submit("note", "submit", l.note("submit", "plain"), "--wait", "terminal").want(t, 0)
	l.submit("note", "queue", l.note("queue", "plain"), "--queue").want(t, 0)
	for way, config := range map[string]client.Config{"nats": {Data: l.dir, User: "producer"}, "http": {APIURL: l.ready.APIURL, Token: l.token}} {
		c := mustGet(client.Open(t.Context(), config))(t)
		mustGet(c.Do(t.Context(), client.Request{Task: "bills", Run: "r", Step: way, Operation: "note", Payload: events.Raw(l.note(way, "plain"))}))(t)
		c.Close()
	}
	connectAgent(t, l.dir, "--profile", "ordinary", "--run-id", "agent").call(t, "note", map[string]any{"step": "mcp", "payload": map[string]any{"how": "plain", "text": l.marker("mcp")}}).
		wantText(t, "Effect ID")
	table := string(events.CanonicalOf(map[string]string{"how": "row", "text": l.marker("table")})) + "\n"
	l.forbidDigests(table)
	l.run("submit", "-t", "bills", "-o", "note", "--run-id", "table", "--from", writeFileInDir(t, t.TempDir(), "notes.jsonl", table), "--step-column", "how", "--yes").want(t, 0)

	l.submit("note", "corrected", l.note("before-correction", "declines"), "--wait", "terminal")
	l.submit("note", "corrected", l.note("correction", "plain"), "--replace", "--wait", "terminal").want(t, 0)
	l.submit("note", "replaced", l.note("replaced", "busy"), "--wait", "terminal")
	l.showRun("retry", "--replace", "--yes", "--run-id", "r", "--step", "replaced").want(t, 0)
	l.submit("note", "approved", l.note("approved", "asks"), "--wait", "none").want(t, 0)
	l.run("approve", "--yes", "--run-id", "r", "--step", "approved").want(t, 0) // an approver sees the payload

	l.submit("imported", "imported", l.payload("imported", "text", map[string]any{}), "--wait", "terminal")
	l.submit("twilio-sms", "twilio", l.payload("twilio", "text", map[string]any{"to": "+15555550123"}), "--wait", "terminal").want(t, 0)
	l.submit("s3-put", "s3", l.payload("s3", "content", map[string]any{"key": "a"}), "--wait", "terminal").want(t, 0)
	return []string{"submit", "queue", "nats", "http", "mcp", "table", "correction", "replaced", "approved", "imported", "twilio", "s3"}
}

func (l *markedLedger) sendToServicesThatEcho() []string {
	ways := []string{"base64", "escaped", "digest", "declines", "fails", "recovers", "redirects", "garbles"}
	for _, how := range ways {
		l.submit("note", how, l.note(how, how), "--wait", "terminal")
		l.run("reconcile", "--run-id", "r", "--step", how)
	}
	l.notify("fails", l.marker("fails"))
	l.notify("declines", l.marker("declines")) // contradicts the outcome
	l.run("prepare", "-t", "bills", "-o", "note", "--run-id", "r", "--step", "previewed", l.note("previewed", "base64")).want(l.t, 0)
	l.showRun("prepare", "-t", "bills", "-o", "down", "--run-id", "r", "--step", "not-previewed", l.note("not-previewed", "plain")).want(l.t, 0)
	l.submit("down", "down", l.note("down", "plain"), "--wait", "terminal")
	l.submit("waits", "waits", l.note("waits", "plain"), "--wait", "terminal", "--timeout", "1s")
	l.submit("program", "program", l.note("program", "plain"), "--wait", "terminal").want(l.t, 0)
	l.submit("program", "program-fails", l.note("program-fails", "fails"), "--wait", "terminal")
	l.submit("file", "file", l.note("file", "plain"), "--wait", "terminal").want(l.t, 0)
	return ways
}

// sendWhatIsRefused makes each request directly, and through the queue.
func (l *markedLedger) sendWhatIsRefused() {
	t := l.t
	for way, r := range map[string]struct {
		operation, payload string
		flags              []string
	}{
		"submit":      {"note", l.note("mismatch", "plain"), nil},
		"forbidden":   {"note", l.note("forbidden", "forbidden"), nil},
		"too-long":    {"note", l.note("too-long-"+strings.Repeat("x", 80), "plain"), nil},
		"too-large":   {"note", l.payload("too-large", "text", map[string]any{"how": strings.Repeat("x", 70_000)}), nil},
		"extra-field": {"note", l.payload("extra-field", "text", map[string]any{"how": "plain", l.marker("field-name"): 1}), nil},
		"misspelled":  {"notes", l.note("misspelled", "plain"), nil},
		"no-cost":     {"costly", l.note("no-cost", "plain"), nil},
		"no-body":     {"counts", l.note("no-body", "plain"), nil},
		"no-header":   {"note", l.note("no-header\n", "plain"), nil},
		"expired":     {"note", l.note("expired", "plain"), []string{"--expires", "2020-01-01T00:00:00Z"}},
		"expires":     {"note", l.note("expires", "asks"), []string{"--expires", "1s", "--wait", "none"}},
	} {
		l.submit(r.operation, way, r.payload, r.flags...)
		if way != "submit" {
			way += "-queued"
		}
		l.submit(r.operation, way, r.payload, append(r.flags[:min(2, len(r.flags))], "--queue")...).want(t, 0)
	}
	c := mustGet(client.Open(t.Context(), client.Config{Data: l.dir, User: "producer"}))(t)
	defer c.Close()
	marker := string(events.CanonicalOf(l.marker("malformed")))
	for _, payload := range []string{`{"text":` + marker, `{"text":` + marker + `,"text":` + marker + `}`, `{"text":` + marker[1:] + `}`, `{"text":` + marker + `},"more":1`} {
		body := `{"task_id":"bills","operation":"note","run_id":"r","causal_id":"malformed","payload":` + payload + `}`
		l.post("/v1/effect.submit", body, http.Header{"Authorization": {"Bearer " + l.token}}, http.StatusBadRequest)
		mustGet(c.Conn().RequestWithContext(t.Context(), wire.RequestsSubject("main", "producer"), []byte(body)))(t)
	}
	l.awaitEmptyQueue()
}

func (l *markedLedger) awaitEmptyQueue() {
	eventually(l.t, "the queue is empty", func() bool {
		return decodeJSON[wire.Status](l.t, l.run("ledger", "status", "--json")).Intake.Waiting == 0
	})
}

// sendWhileTheQueueWaits checks the backup's copy of a request that has not been decided.
func (l *markedLedger) sendWhileTheQueueWaits() {
	l.run("pause", "--reason", "test").want(l.t, 0)
	l.submit("note", "queued-in-backup", l.note("queued-in-backup", "plain"), "--queue").want(l.t, 0)
	eventually(l.t, "the backup has the request", func() bool { return l.countBackedUp("requests") > 0 })
	l.wantNoMarker(l.backup)
	l.run("resume").want(l.t, 0)
	l.awaitEmptyQueue()
}

// countBackedUp returns the number of messages in the backup's files of a kind.
func (l *markedLedger) countBackedUp(kind string) (n int) {
	for path, text := range readFiles(l.backup) {
		if strings.HasPrefix(filepath.Base(path), kind) {
			n += strings.Count(text, "\n")
		}
	}
	return n
}

func TestShreddedMarkerIsNowhere(t *testing.T) {
	t.Parallel()
	l := openMarkedLedger(t)
	l.sendWhileTheQueueWaits()
	delivered := append(l.sendThroughEveryWayIn(), l.sendToServicesThatEcho()...)
	l.sendWhatIsRefused()
	for _, way := range delivered {
		eventually(t, "the service has the marker of "+way, func() bool { _, has := l.received.Load(way); return has })
	}
	l.showRun("ledger", "status")
	l.showRun("attention")
	metrics := mustGet(http.NewRequestWithContext(t.Context(), http.MethodGet, l.ready.MetricsURL, nil))(t)
	metrics.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(mustGet(os.ReadFile(filepath.Join(l.dir, "keys", "metrics.token")))(t))))
	l.showResponse("the metrics", http.DefaultClient, metrics, http.StatusOK)
	eventually(t, "a notification has arrived", func() bool { l.mu.Lock(); defer l.mu.Unlock(); return l.shown["a notification"] != "" })

	l.shredAll(len(delivered))
	l.notify("redirects", "late") // the node can no longer tell what to scrub
	l.showEveryView()
	l.node.signalAndWait(t, syscall.SIGTERM)
	if left := l.countBackedUp("payloads"); left > 0 {
		t.Errorf("the backup has %d payloads, want none", left)
	}
	l.show("the node's output", l.node.errs.String())
	l.traces.mu.Lock()
	defer l.traces.mu.Unlock()
	if l.show("the traces", string(l.traces.raw)); !bytes.Contains(l.traces.raw, []byte("twilio-sms")) {
		t.Error("the traces lack an effect, want all of them")
	}
	l.wantNoMarker(l.dir, l.backup)
}
