package notify

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

type fakeDelivery struct {
	id           string
	acked, naked bool
}

func (d *fakeDelivery) Data() []byte                     { return []byte(d.id) }
func (d *fakeDelivery) Ack() error                       { d.acked = true; return nil }
func (d *fakeDelivery) NakWithDelay(time.Duration) error { d.naked = true; return nil }

// A burst of effects produces a few individual messages followed by one summary. Feed messages are
// acknowledged only if their notification was delivered (invariants N1 and N5).
func TestBurstIsSummarized(t *testing.T) {
	for _, failure := range []error{nil, errors.New("down")} {
		tiertest.Bubble(t, func(t *testing.T) {
			var posted []*Notice
			out := &outbox{bursts: map[string]*burst{}, link: func(path string) string { return path },
				noticeFor: func(d delivery) (*Notice, time.Duration) {
					return &Notice{On: home.NotifyUnknown, Operation: "charge", EffectID: events.EffectID(d.Data())}, 0
				},
				post: func(_ context.Context, n *Notice) error {
					posted = append(posted, n)
					if n.Count > 0 {
						return failure
					}
					return nil
				}}
			var all []*fakeDelivery
			for i := range 100 {
				all = append(all, &fakeDelivery{id: fmt.Sprint(i)})
				if err := errors.Join(out.add(t.Context(), pendingDelivery{all[i], 1}), out.flush(t.Context())); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(burstIdleTimeout)
			if err := out.flush(t.Context()); err != nil {
				t.Fatal(err)
			}
			if last := posted[len(posted)-1]; len(posted) != 6 || len(last.EffectIDs) != 95 || !strings.Contains(last.Text, "95 for charge") {
				t.Errorf("got %d messages, the last one %+v", len(posted), last)
			}
			for i, d := range all {
				if delivered := i < maxIndividualMessages || failure == nil; d.acked != delivered || d.naked == delivered {
					t.Fatalf("with failure %v, delivery %d is %+v", failure, i, d)
				}
			}
		})
	}
}

type roundTripper func() *http.Response

func (f roundTripper) RoundTrip(*http.Request) (*http.Response, error) { return f(), nil }

// No message is posted until the `Retry-After` delay has passed (invariant N4), and a receiver that
// keeps failing is reported as a problem.
func TestReceiverBacksOff(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		posts, status := 0, http.StatusTooManyRequests
		r := newReceiver("http://127.0.0.1/secret", home.FormatNtfy)
		r.client.Transport = roundTripper(func() *http.Response {
			posts++
			return &http.Response{StatusCode: status, Status: http.StatusText(status), Header: http.Header{"Retry-After": {"30"}}, Body: http.NoBody}
		})
		for range 60 {
			if r.post(t.Context(), &Notice{}) == nil {
				t.Fatal("a refused message counts as delivered")
			}
			time.Sleep(time.Second)
		}
		if err := r.failureCause(); posts != 2 || err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("got %d posts and failure %v", posts, err)
		}
		status = http.StatusOK
		if err := errors.Join(r.post(t.Context(), &Notice{}), r.failureCause()); err != nil {
			t.Error(err)
		}
		for value, want := range map[string]time.Duration{"": 0, "-1": 0, "99999999999": maxRetryAfter,
			time.Now().Add(time.Minute).UTC().Format(http.TimeFormat): time.Minute} {
			if got := parseRetryAfter(value); got != want {
				t.Errorf("Retry-After %q is %s, want %s", value, got, want)
			}
		}
	})
}
