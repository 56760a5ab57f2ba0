package embedded_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A notifyReceiver records the notifications that it receives.
type told struct {
	*httptest.Server
	mu      sync.Mutex
	refuses bool
	all     []map[string]any
}

func newTold(t *testing.T) *told {
	n := &told{}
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

func (n *told) refuse(yes bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.refuses = yes
}

// count returns the number of notifications of a kind that contain part.
func (n *told) times(on, part string) (times int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range n.all {
		if m["on"] == on && strings.Contains(fmt.Sprint(m), part) {
			times++
		}
	}
	return times
}

// Each pending item is notified once, even across a receiver outage or a node restart.
// Notifications never include the payload.
func TestNotify(t *testing.T) {
	t.Parallel()
	people, s := newTold(t), newService(t)
	r := newRig(t, s)
	r.write("policy.cedar", largePolicy)
	r.write("effectd.yaml", "notify: {url: \""+people.URL+"/secret-token\", on: [approval, unknown, budget]}\n")
	r.start()
	r.openTask("shop", 3000)
	asks := func(causal string, amount int) events.EffectID {
		t.Helper()
		e, err := r.as("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: charge("r", causal, amount), Wait: wire.WaitNone})
		if err != nil {
			t.Fatal(err)
		}
		return e.EffectID
	}
	n, asked := 0, time.Time{}
	// only events after the notifier starts are notified
	eventually(t, "a notification arrives", func() bool {
		if told := people.times("approval", "") > 0; told || time.Since(asked) < 200*time.Millisecond {
			return told
		}
		n, asked = n+1, time.Now()
		asks(fmt.Sprint("first-", n), 2000)
		return false
	})
	people.refuse(true)
	waits := asks("waits", 2000)
	withdrawn := asks("withdrawn", 2000)
	if _, err := r.as("producer").Withdraw(t.Context(), wire.EffectReasonRequest{EffectID: withdrawn}); err != nil {
		t.Fatal(err)
	}
	r.restart()
	people.refuse(false)
	eventually(t, "the notification arrives after the restart", func() bool { return people.times("approval", string(waits)) == 1 })
	s.mu.Lock()
	s.answer = func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	s.mu.Unlock()
	for _, causal := range []string{"lost-1", "lost-2", "lost-3"} {
		lost := asks(causal, 1000)
		eventually(t, "the unknown effect is notified", func() bool { return people.times("unknown", string(lost)) == 1 })
	}
	eventually(t, "the reserved budget is notified", func() bool { return people.times("budget", "main/shop") == 1 })
	if people.times("approval", string(waits)) != 1 || people.times("approval", string(withdrawn)) != 0 || people.times("approval", "a-1") != 0 {
		t.Errorf("%+v", people.all)
	}
}
