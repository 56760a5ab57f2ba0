package effectdtest_test

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/effectdtest"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

const (
	bankURL      = "https://bank.example.org"
	refundFile   = "{name: refund, version: 1, payload: protected, adapter: {kind: caller}}"
	queuedPayout = `{"task_id": "default", "operation": "pay", "run_id": "march", "causal_id": "P-1", "payload": {"to": "acme", "cents": 4200}}`
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeFile(t *testing.T, name, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	must(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

// withBank returns the options for testdata/pay.yaml, with a bank that outlasts the ledger.
func withBank(t *testing.T, handle http.HandlerFunc) effectdtest.Options {
	bank := httptest.NewServer(handle)
	t.Cleanup(bank.Close)
	return effectdtest.Options{Operations: []string{"testdata"}, Replacements: map[string]string{bankURL: bank.URL},
		Secrets: map[string]string{"BANK_SECRET": "test-secret"}}
}

func pay(t *testing.T, l *effectdtest.Ledger, task, step string, cents int) client.Result {
	t.Helper()
	result, err := l.Client.Do(t.Context(), client.Request{Task: task, Run: "march", Step: step, Operation: "pay", Payload: map[string]any{"to": "acme", "cents": cents}})
	must(t, err)
	return result
}

func TestStockProducerQueuesWithOnlyTheGivenSecret(t *testing.T) {
	t.Setenv("BANK_SECRET", "real-secret")
	received := make(chan string, 1)
	l := effectdtest.Start(t, withBank(t, func(_ http.ResponseWriter, r *http.Request) { received <- r.Header.Get("Authorization") }))
	key, err := nats.NkeyOptionFromSeed(l.KeyFile)
	must(t, err)
	own, err := nats.Connect(l.NATSURL, key, nats.CustomInboxPrefix("_INBOX.main.producer"))
	must(t, err)
	defer own.Close()
	for _, conn := range []*nats.Conn{own, l.Client.Conn()} {
		js, err := jetstream.New(conn)
		must(t, err)
		_, err = js.Publish(t.Context(), "effects.requests.main.producer", []byte(queuedPayout))
		must(t, err)
	}
	if got, want := <-received, "Bearer test-secret"; got != want {
		t.Errorf("Authorization = %q, want %q", got, want)
	}
}

func TestWebhookSettlesAnUnknownEffect(t *testing.T) {
	t.Parallel()
	keys := make(chan string, 1)
	o := withBank(t, func(w http.ResponseWriter, r *http.Request) {
		keys <- r.Header.Get("Idempotency-Key")
		w.WriteHeader(http.StatusBadGateway)
	})
	o.Secrets["HOOK_SECRET"] = "hook-secret"
	o.Replacements["secrets: [BANK_SECRET]"] = `secrets: [BANK_SECRET, HOOK_SECRET]
webhook:
  verify: {scheme: hmac_sha256, secret: HOOK_SECRET, header: X-Signature}
  key: request.json.key
  rules: [{when: request.json.type == "paid", outcome: succeeded}]`
	l := effectdtest.Start(t, o)
	if got := pay(t, l, "default", "P-1", 1).Snapshot().State; got != wire.StateUnknown {
		t.Fatalf("state = %q, want unknown", got)
	}
	body := fmt.Sprintf(`{"type": "paid", "key": %q}`, <-keys)
	signature := hmac.New(sha256.New, []byte("hook-secret"))
	signature.Write([]byte(body))
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, l.WebhookURL("pay"), strings.NewReader(body))
	must(t, err)
	request.Header.Set("X-Signature", hex.EncodeToString(signature.Sum(nil)))
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	defer response.Body.Close()
	if got, _ := io.ReadAll(response.Body); !strings.Contains(string(got), `"recorded"`) {
		t.Errorf("response = %s, want the result recorded", got)
	}
}

func TestTaskHasTheGivenBudget(t *testing.T) {
	t.Parallel()
	o := withBank(t, func(http.ResponseWriter, *http.Request) {})
	o.Task, o.Budgets = "payouts", events.Amounts{"usd_cents": 100}
	l := effectdtest.Start(t, o)
	if got := pay(t, l, "payouts", "P-1", 100).Snapshot().Outcome; got != events.OutcomeSucceeded {
		t.Errorf("outcome within the budget = %q, want succeeded", got)
	}
	if got, _ := pay(t, l, "payouts", "P-2", 1).(client.Refused); got.Code != wire.BudgetExceeded {
		t.Errorf("code beyond the budget = %q, want %q", got.Code, wire.BudgetExceeded)
	}
}

func TestOnceUsesTheDefaultTask(t *testing.T) {
	t.Parallel()
	l := effectdtest.Start(t, effectdtest.Options{Operations: []string{writeFile(t, "refund.txt", refundFile)}})
	got, err := client.Once(t.Context(), "refund", "order-7", struct{}{}, func(context.Context) (string, error) { return "re_1", nil }, client.WithClient(l.Client))
	if got != "re_1" || err != nil {
		t.Errorf("Once = %q, %v, want re_1", got, err)
	}
}

func TestLedgerEndsWithItsTestDuringASend(t *testing.T) {
	t.Parallel()
	var l *effectdtest.Ledger
	t.Run("test", func(t *testing.T) {
		received := make(chan struct{})
		l = effectdtest.Start(t, withBank(t, func(_ http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body) // only then does the server notice a closed connection
			close(received)
			<-r.Context().Done()
		}))
		must(t, l.Client.Conn().Publish("effects.requests.main.producer", []byte(queuedPayout)))
		<-received
	})
	if _, err := os.Stat(l.Data); !os.IsNotExist(err) {
		t.Errorf("stat of the data directory = %v, want it deleted", err)
	}
	if !l.Client.Conn().IsClosed() {
		t.Error("the client is open, want it closed")
	}
	for _, address := range []string{l.NATSURL, l.WebhookURL("pay")} {
		if u, err := url.Parse(address); err != nil || !net.ParseIP(u.Hostname()).IsLoopback() {
			t.Errorf("address = %s, want one on loopback", address)
		}
	}
}

// A failureRecorder keeps the message of Fatalf, instead of failing the test.
type failureRecorder struct {
	*testing.T
	message string
}

func (r *failureRecorder) Fatalf(format string, args ...any) {
	r.message = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestBadOptionsFailTheTestWithTheCause(t *testing.T) {
	t.Parallel()
	refund, mistyped := writeFile(t, "refund.yaml", refundFile), writeFile(t, "bad.yaml", "name: bad\nversion: 1\ntimeuot: 1s\n")
	other := writeFile(t, "refund.yaml", strings.Replace(refundFile, "protected", "plain", 1))
	type options = effectdtest.Options
	for name, c := range map[string]struct {
		options options
		want    string
	}{
		"no operations":     {options{}, "set Options.Operations"},
		"missing file":      {options{Operations: []string{"pay.yaml"}}, "pay.yaml: no such file"},
		"empty directory":   {options{Operations: []string{t.TempDir()}}, "has no .yaml or .yml file"},
		"invalid file":      {options{Operations: []string{refund, mistyped}}, mistyped + ":3:1: timeuot: unknown key"},
		"one version twice": {options{Operations: []string{refund, other}}, other + ": operation refund version 1 is also defined with a different contract in " + refund},
		"missing secret":    {options{Operations: []string{"testdata"}}, "testdata/pay.yaml: the secret BANK_SECRET has no value"},
		"unused text":       {options{Operations: []string{refund}, Replacements: map[string]string{bankURL: ""}}, `no operation file contains "` + bankURL},
		"unused unit":       {options{Operations: []string{refund}, Budgets: events.Amounts{"USD": 1}}, `no operation has a cost in "USD"`},
		"negative budget":   {options{Operations: []string{refund}, Budgets: events.Amounts{"effects": -1}}, "open the task: invalid_request"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			recorder, done := &failureRecorder{T: t}, make(chan struct{})
			go func() {
				defer close(done)
				effectdtest.Start(recorder, c.options)
			}()
			<-done
			if !strings.Contains(recorder.message, c.want) {
				t.Errorf("failure = %q, want it to contain %q", recorder.message, c.want)
			}
		})
	}
}
