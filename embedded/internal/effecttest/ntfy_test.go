package effecttest

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// startNtfy starts a real server, and returns the URL of a topic and a function that reads its messages.
func startNtfy(t *testing.T) (topic string, messages func() []string) {
	program, err := exec.LookPath("ntfy")
	if err != nil {
		t.Skip("ntfy is not installed")
	}
	free := httptest.NewServer(nil)
	free.Close()
	server := exec.CommandContext(t.Context(), program, "serve", "--listen-http", free.Listener.Addr().String(), "--visitor-request-limit-exempt-hosts", "127.0.0.1")
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Wait() })
	topic = free.URL + "/operators"
	read := func() ([]byte, error) {
		reply, err := http.Get(topic + "/raw?poll=1")
		if err != nil {
			return nil, err
		}
		defer reply.Body.Close()
		return io.ReadAll(reply.Body)
	}
	testnode.Eventually(t, "ntfy responds", func() bool { _, err := read(); return err == nil })
	return topic, func() []string {
		text, err := read()
		if err != nil {
			t.Fatal(err)
		}
		return slices.Collect(strings.Lines(string(text)))
	}
}

// Three ledgers with the default kinds run for two minutes: one is healthy, and two have an outage.
func TestOnlyAnOutageIsNotifiedAndOnlyOnce(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	start := func(s *testnode.Service) func() []string {
		topic, messages := startNtfy(t)
		r := testnode.New(t, s, "timeout: 60s", "timeout: 60s\nkeep_trying: true\nexpires: 30m\nbecause: {no_effect_on_server_error: the test's 503 does nothing}", "  - {when: response.status == 402,",
			"  - {when: \"response.status in [429, 503]\", outcome: no_effect, retry: true}\n  - {when: response.status == 402, expected: true,")
		r.WriteFile("effectd.yaml", "notify: {url: \""+topic+"\", format: ntfy}\n")
		r.Start()
		r.OpenTask("shop", 1_000_000)
		for step := range 20 {
			r.Enqueue("producer", testnode.NewQueuedChargeRequest("r", step))
		}
		return messages
	}
	healthy, failing, gone := testnode.NewService(t), testnode.NewService(t), testnode.NewService(t)
	firstSend := sync.OnceValue(time.Now)
	healthy.SetHandler(func(w http.ResponseWriter, _ *http.Request) {
		if time.Since(firstSend()) < 8*time.Second {
			w.WriteHeader(http.StatusTooManyRequests)
		} else {
			w.WriteHeader(http.StatusPaymentRequired)
		}
	})
	failing.SetHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })
	gone.Close()
	ledgers := map[string]func() []string{"healthy": start(healthy)}
	period := time.After(2 * time.Minute)
	ledgers["failing"], ledgers["unreachable"] = start(failing), start(gone)
	<-period
	for name, want := range map[string]int{"healthy": 0, "failing": 1, "unreachable": 1} {
		got := ledgers[name]()
		if t.Logf("%s: %q", name, got); len(got) != want {
			t.Errorf("%s: %d notifications, want %d", name, len(got), want)
		}
	}
}
