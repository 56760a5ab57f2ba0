package effecttest

import (
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A notifyReceiver records the notifications that it receives.
type notifyReceiver struct {
	*httptest.Server
	mu      sync.Mutex
	refuses bool
	all     []map[string]any
}

func newNotifyReceiver(t *testing.T) *notifyReceiver {
	n := &notifyReceiver{}
	n.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.refuses {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		body, _ := io.ReadAll(r.Body)
		var m map[string]any
		if err := json.Unmarshal(body, &m); err != nil {
			t.Errorf("%s: %v", body, err)
		}
		n.all = append(n.all, m)
	}))
	t.Cleanup(n.Close)
	return n
}

func (n *notifyReceiver) setRejecting(yes bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.refuses = yes
}

// count returns the number of notifications of the given kind that contain the given substring.
func (n *notifyReceiver) count(on, part string) (times int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range n.all {
		if m["on"] == on && strings.Contains(fmt.Sprint(m), part) {
			times++
		}
	}
	return times
}

// Each event that needs attention, such as a pending approval, triggers exactly one notification,
// even if the receiver has an outage or the node restarts. Notifications never include the effect's
// payload.
func TestEachNotificationIsSentOnce(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	receiver, s := newNotifyReceiver(t), testnode.NewService(t)
	r := testnode.New(t, s)
	r.WriteFile("policy.cedar", testnode.LargeChargePolicy)
	r.WriteFile("effectd.yaml", "notify: {url: \""+receiver.URL+"/secret-token\", on: [approval, unknown, budget, pause]}\n")
	r.Start()
	r.OpenTask("shop", 3000)
	submit := func(causal string, amount int) events.EffectID {
		t.Helper()
		e, err := r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", causal, amount), Wait: wire.WaitNone})
		if err != nil {
			t.Fatal(err)
		}
		return e.EffectID
	}
	first := submit("first", 2000) // the notifier's consumer may not exist yet
	testnode.Eventually(t, "a notification arrives", func() bool { return receiver.count("approval", string(first)) == 1 })
	r.OpenTask("idle", 1)
	if _, err := r.UserClient("operator").Pause(t.Context(), wire.PauseRequest{PauseScope: wire.PauseScope{TaskID: "idle"}, Reason: "maintenance"}); err != nil {
		t.Fatal(err)
	}
	testnode.Eventually(t, "the pause is notified", func() bool { return receiver.count("pause", "maintenance") == 1 })
	receiver.setRejecting(true)
	waits := submit("waits", 2000)
	withdrawn := submit("withdrawn", 2000)
	if _, err := r.UserClient("producer").Withdraw(t.Context(), wire.EffectReasonRequest{EffectID: withdrawn}); err != nil {
		t.Fatal(err)
	}
	r.Restart()
	receiver.setRejecting(false)
	testnode.Eventually(t, "the notification arrives after the restart", func() bool { return receiver.count("approval", string(waits)) == 1 })
	s.SetHandler(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	for _, causal := range []string{"lost-1", "lost-2", "lost-3"} {
		lost := submit(causal, 1000)
		testnode.Eventually(t, "the unknown effect is notified", func() bool { return receiver.count("unknown", string(lost)) == 1 })
	}
	testnode.Eventually(t, "the reserved budget is notified", func() bool { return receiver.count("budget", "main/shop") == 1 })
	if receiver.count("approval", string(waits)) != 1 || receiver.count("approval", string(withdrawn)) != 0 || receiver.count("approval", "a-1") != 0 {
		t.Errorf("%+v", receiver.all)
	}
}
