//go:build system || soak

package servicetest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// With the bundled SMS contract, each message has a new resource, so only a child task for each customer
// separates their troubles. Of 100 customers, 15 fail and one loops past its limit, and the node
// restarts. All work of the others is sent once, and nobody runs a command.
func TestATaskForEachCustomerIsolatesTextMessages(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	d := newTextDay(t)
	b := &billing{testNode: newNode(t, twilioSecrets, d.editContract(readBundledContract(t, "twilio-sms")))}
	start := func() {
		b.kill = b.serve()
		d.producer, b.operator = b.connect("producer"), b.connect("operator")
	}
	start()
	d.openTasks(func(args ...string) { b.mustRun(args...) })
	defer func() {
		if t.Failed() {
			t.Log(b.run("attention").stdout)
		}
	}()

	d.sendRounds(1)
	d.queueTroubles(tiertest.Pick(0, 30, largeTextBacklog))
	eventually(t, "five unknown effects of each failing customer", func() bool {
		d.sendRounds(1)
		return !slices.ContainsFunc(failingTexters(), func(c int) bool { return d.account(texterTask(c)).Budgets["messages"].Unknown < 5 })
	})
	// The next answer begins the holds. Many more push their first failures far back in the log.
	d.sendRounds(tiertest.Pick(0, 1, 20))

	b.kill() // no healthy send is in flight, which a crash would leave unknown
	restarted := time.Now()
	start()
	d.sendRounds(1)
	eventually(t, "a test of each held customer", func() bool {
		return !slices.ContainsFunc(failingTexters(), func(c int) bool { return len(d.requestsOf(c, restarted)) == 0 })
	})
	d.sendRounds(1)

	for _, c := range failingTexters() {
		// A hold's tests are at least 5 s apart, however slow the machine is.
		tests := d.requestsOf(c, restarted)
		for i := 1; i < len(tests); i++ {
			if gap := tests[i].Sub(tests[i-1]); gap < 5*time.Second {
				t.Errorf("after the restart, customer %d had two sends within %v, want one test", c, gap)
			}
		}
		if all := len(d.requestsOf(c, time.Time{})); all > 25 {
			t.Errorf("customer %d has %d unknown effects, want at most 25", c, all)
		}
	}
	if sent := len(d.requestsOf(loopingTexter, time.Time{})); sent != allowedLoops {
		t.Errorf("the looping customer had %d sends, want %d", sent, allowedLoops)
	}
	b.awaitItem("an item for the denied requests of the loop", func(i wire.AttentionItem) bool {
		return strings.Contains(i.Message, string(texterTask(loopingTexter))) && strings.Contains(i.Message, "publish")
	})
	for _, item := range b.items() {
		if strings.Contains(item.Message, "healthy") || item.Cause == wire.AttentionQueued {
			t.Errorf("attention reports %q, want nothing about a healthy customer or the queue", item.Message)
		}
	}
	b.mustRun("verify")
}

// The customers of a [textDay] are numbered: the failing ones, the looping one, and the healthy ones.
const (
	texters, loopingTexter = 100, 15
	healthyTexters         = texters - loopingTexter - 1
	// With that many messages each, the failing customers' backlogs do not stay in memory.
	largeTextBacklog = 150
)

func failingTexters() (all []int) {
	for c := range loopingTexter {
		all = append(all, c)
	}
	return all
}

func texterTask(customer int) events.TaskID {
	kind := "healthy"
	if customer < loopingTexter {
		kind = "failing"
	} else if customer == loopingTexter {
		kind = "looping"
	}
	return events.TaskID(fmt.Sprintf("%s-%02d", kind, customer))
}

var twilioSecrets = map[string]string{"TWILIO_ACCOUNT_SID": "AC-the-test-account", "TWILIO_AUTH_TOKEN": "the-test-token"}

// A textMessage is a customer's n-th message. Both numbers are in its recipient.
type textMessage struct{ customer, n int }

const recipientFormat = "+1555%02d%06d"

// A textDay is a producer, and a stand-in for Twilio that records each request.
type textDay struct {
	t        testing.TB
	url      string
	producer *client.Client
	rounds   int

	mu       sync.Mutex
	arrivals map[textMessage]time.Time
}

func newTextDay(t testing.TB) *textDay {
	d := &textDay{t: t, arrivals: map[textMessage]time.Time{}}
	service := httptest.NewServer(d)
	t.Cleanup(service.Close)
	d.url = service.URL
	return d
}

func (d *textDay) editContract(bundled string) string {
	return editContract(d.t, bundled, "https://api.twilio.com", d.url)
}

func (d *textDay) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet {
		fmt.Fprintf(w, `{"sid": %q, "status": "delivered"}`, strings.TrimSuffix(path.Base(r.URL.Path), ".json"))
		return
	}
	var m textMessage
	if _, err := fmt.Sscanf(r.PostFormValue("To"), recipientFormat, &m.customer, &m.n); err != nil {
		panic(http.ErrAbortHandler) // the node was killed
	}
	d.mu.Lock()
	if _, isRepeated := d.arrivals[m]; isRepeated {
		d.t.Errorf("%+v was sent again, want it sent once", m)
	}
	d.arrivals[m] = time.Now()
	d.mu.Unlock()
	time.Sleep(20 * time.Millisecond) // makes the send slots scarce
	if m.customer < loopingTexter {
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	w.WriteHeader(http.StatusCreated)
	fmt.Fprintf(w, `{"sid": "SM%02d%06d", "status": "queued"}`, m.customer, m.n)
}

// openTasks follows the budgets guide: an operator opens the parent, and the producer its children.
func (d *textDay) openTasks(run func(args ...string)) {
	run("task", "open", "texts", "--holder", "main/producer", "--expires", "48h", "--budget", "messages=1000000", "--budget", "effects=1000000")
	for c := range texters {
		r := wire.TaskOpenRequest{TaskID: texterTask(c), Parent: "texts", Budgets: events.Amounts{"messages": 100_000, "effects": 100_000},
			Holders: []events.Actor{"main/producer"}, ExpiresInMS: (24 * time.Hour).Milliseconds()}
		if c == loopingTexter {
			r.Limits = []events.TaskLimit{{Unit: "messages", Max: allowedLoops, Window: "24h"}}
		}
		must(d.producer.TaskOpen(d.t.Context(), r))(d.t)
	}
}

func (d *textDay) queue(messages []textMessage) {
	var group errgroup.Group
	group.SetLimit(requestsInFlight)
	for _, m := range messages {
		task := texterTask(m.customer)
		r := wire.PrepareRequest{TaskID: task, Operation: "twilio-sms",
			Payload:       events.CanonicalOf(map[string]string{"to": fmt.Sprintf(recipientFormat, m.customer, m.n), "text": "Your order has shipped."}),
			SealedContext: wire.SealedContext{RunID: new(events.RunID(task)), CausalID: new(events.CausalID(fmt.Sprint(m.n)))}}
		group.Go(func() error {
			_, err := d.producer.Queue(d.t.Context(), wire.SubmitRequest{PrepareRequest: r})
			return err
		})
	}
	check(d.t, group.Wait())
}

// queueTroubles queues the failing customers' backlogs one after the other, and a loop that overfills the quota.
func (d *textDay) queueTroubles(each int) {
	var messages []textMessage
	for i := range loopingTexter * each {
		messages = append(messages, textMessage{i / each, i % each})
	}
	for n := range requestedLoops {
		messages = append(messages, textMessage{loopingTexter, n})
	}
	d.queue(messages)
}

// sendRounds queues messages for each healthy customer, and returns when the ledger and the service have them all.
func (d *textDay) sendRounds(count int) {
	var messages []textMessage
	for i := range count * healthyTexters {
		messages = append(messages, textMessage{loopingTexter + 1 + i%healthyTexters, d.rounds + i/healthyTexters})
	}
	d.rounds += count
	d.queue(messages)
	eventually(d.t, "the service to receive the healthy work", func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return !slices.ContainsFunc(messages, func(m textMessage) bool { return d.arrivals[m].IsZero() })
	})
	for c := loopingTexter + 1; c < texters; c++ {
		eventually(d.t, "the healthy work to be settled", func() bool { return d.account(texterTask(c)).Budgets["messages"].Spent == int64(d.rounds) })
	}
}

func (d *textDay) account(task events.TaskID) wire.Task {
	return must(d.producer.TaskGet(d.t.Context(), wire.TaskGetRequest{TaskID: task}))(d.t)
}

// requestsOf returns the times at which the service has received a customer's messages, in order.
func (d *textDay) requestsOf(customer int, since time.Time) (times []time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for m, at := range d.arrivals {
		if m.customer == customer && at.After(since) {
			times = append(times, at)
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	return times
}
