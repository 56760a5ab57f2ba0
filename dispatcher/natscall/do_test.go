package natscall

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"go.uber.org/goleak"

	"github.com/effectd/effectd/dispatcher/prooftest"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testTimeout is the longest that these tests wait for anything.
const testTimeout = 3 * time.Minute

const subject = "effects.exec.main.job"

// startServer starts a NATS server with three users: "mute" is not allowed to publish requests,
// "deaf" is not allowed to subscribe to replies, and "asker" is allowed to do both.
func startServer(t *testing.T) *server.Server {
	t.Helper()
	allow := func(subjects ...string) *server.SubjectPermission { return &server.SubjectPermission{Allow: subjects} }
	return startServerWithOptions(t, &server.Options{MaxPayload: 2 << 20, JetStream: true, StoreDir: t.TempDir(),
		Users: []*server.User{
			{Username: "asker", Password: "p"},
			{Username: "mute", Password: "p", Permissions: &server.Permissions{Publish: allow("other")}},
			{Username: "deaf", Password: "p", Permissions: &server.Permissions{Subscribe: allow("other")}},
		}})
}

func startServerWithOptions(t *testing.T, o *server.Options) *server.Server {
	t.Helper()
	o.AuthTimeout = testTimeout.Seconds()
	return testkit.StartNATS(t, o).Server
}

func newUserOptions(s *server.Server, user string) Options {
	return Options{Now: time.Now, Deadline: time.Now().Add(testTimeout), Shutdown: errStop,
		Connect: func(_ context.Context, opts ...nats.Option) (*nats.Conn, error) {
			return nats.Connect(s.ClientURL(), append([]nats.Option{nats.UserInfo(user, "p"), nats.Timeout(time.Minute)}, opts...)...)
		}}
}

var errStop = errors.New("stop")

// startExecutor starts an executor that joins the operation's queue group and handles each request
// by calling serve. It returns a counter of the requests that the executor has received.
func startExecutor(t *testing.T, s *server.Server, serve func(*nats.Msg)) (requests *atomic.Int64) {
	t.Helper()
	nc, err := nats.Connect(s.ClientURL(), nats.UserInfo("asker", "p"), nats.NoReconnect(), nats.Timeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	requests = &atomic.Int64{}
	if _, err := nc.QueueSubscribe(subject, "executors", func(m *nats.Msg) { requests.Add(1); serve(m) }); err != nil {
		t.Fatal(err)
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	return requests
}

func replyWith(body string) func(*nats.Msg) { return func(m *nats.Msg) { _ = m.Respond([]byte(body)) } }

const successReply = `{"effect_id":"E1","status":200}`

func newTestCall() Call {
	return Call{Subject: subject, EffectID: "E1", Body: []byte(`{"effect_id":"E1"}`)}
}

// wantResult checks the status, reason and detail of a call's result.
func wantResult(t *testing.T, a Answer, sent Sent, reason events.Reason, detail string) {
	t.Helper()
	if a.Sent != sent || a.Reason != reason || !strings.Contains(a.Detail, detail) {
		t.Fatalf("%+v, want %s %s %q", a, sent, reason, detail)
	}
}

func wantRequests(t *testing.T, requests *atomic.Int64, want int64) {
	t.Helper()
	if got := requests.Load(); got != want {
		t.Fatalf("executors received %d requests, want %d", got, want)
	}
}

// overrideSecondClockRead replaces o.Now with a clock that reports the real time, except on its
// second call, when it returns the result of then(). The second call is the deadline check that
// [Do] makes just before it publishes the request.
func overrideSecondClockRead(o *Options, then func() time.Time) {
	reads := 0
	o.Now = func() time.Time {
		reads++
		if reads == 2 {
			return then()
		}
		return time.Now()
	}
}

// When several executors are running, each request is delivered to exactly one of them (invariant
// N1).
func TestOneExecutorPerRequest(t *testing.T) {
	s := startServer(t)
	var requests []*atomic.Int64
	for range 3 {
		requests = append(requests, startExecutor(t, s, replyWith(successReply)))
	}
	for range 20 {
		a := Do(t.Context(), newTestCall(), newUserOptions(s, "asker"))
		wantResult(t, a, Answered, "", "")
		if a.Status != 200 || string(a.Body) != successReply {
			t.Fatalf("%+v", a)
		}
	}
	if total := requests[0].Load() + requests[1].Load() + requests[2].Load(); total != 20 {
		t.Fatalf("got %d requests for 20 effects", total)
	}
}

// checkStreamAckIsIgnored tests a subject that is also captured by a JetStream stream. The stream
// acknowledges every request, but its ack must not be treated as a reply, whether or not an
// executor is running (invariant N4).
func checkStreamAckIsIgnored(t *testing.T) string {
	s := startServer(t)
	nc, err := nats.Connect(s.ClientURL(), nats.UserInfo("asker", "p"), nats.Timeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err == nil {
		_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "CAPTURES", Subjects: []string{"effects.exec.>"}, Storage: jetstream.MemoryStorage})
	}
	if err != nil {
		t.Fatal(err)
	}
	withoutExecutor := requestUntilFirstReply(t, newUserOptions(s, "asker"))
	wantResult(t, withoutExecutor, Lost, events.ReasonTimeout, "did not contain this effect's ID: 1")
	requests := startExecutor(t, s, func(m *nats.Msg) {
		// Delay the reply so that it arrives after the stream's ack.
		time.AfterFunc(100*time.Millisecond, func() { _ = m.Respond([]byte(successReply)) })
	})
	wantResult(t, Do(t.Context(), newTestCall(), newUserOptions(s, "asker")), Answered, "", "")
	wantRequests(t, requests, 1)
	return documentedOutcome(withoutExecutor)
}

// If the server stalls and then resumes after the deadline, it does not receive any of the data
// that was still buffered on the client (invariant N5).
func TestNoBytesArriveAfterDeadline(t *testing.T) {
	s := startServer(t)
	requests := startExecutor(t, s, replyWith(successReply))
	d := newStallingProxy(t, s.Addr().String())
	o := newUserOptions(s, "asker")
	o.Connect = func(_ context.Context, opts ...nats.Option) (*nats.Conn, error) {
		return nats.Connect(d.url, append([]nats.Option{nats.UserInfo("asker", "p")}, opts...)...)
	}
	large := newTestCall()
	large.Body = bytes.Repeat([]byte(" "), 64<<10)
	wantResult(t, Do(prooftest.ExpireWhen(t, d.stalled.Load), large, o), Lost, events.ReasonTimeout, "")
	before := s.NumClients()
	d.open()
	<-d.done
	for s.NumClients() == before { // wait until the server has read to EOF
		<-time.After(time.Millisecond)
	}
	// Send a second request. If the first one had been delivered, the executor would receive it
	// before this one.
	wantResult(t, Do(t.Context(), newTestCall(), newUserOptions(s, "asker")), Answered, "", "")
	wantRequests(t, requests, 1)
}

// requestUntilFirstReply makes a call that times out once it has read a reply, unless that reply
// ends the call.
func requestUntilFirstReply(t *testing.T, o Options) Answer {
	t.Helper()
	ctx, cancel := context.WithDeadline(t.Context(), o.Deadline)
	defer cancel()
	o.MaxBody = DefaultMaxBody
	s, err := openSession(ctx, &socket{}, o)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	ctx, cancel = context.WithDeadline(prooftest.ExpireWhen(t, func() bool {
		n, _ := s.replies.Delivered()
		return n > 0
	}), o.Deadline)
	defer cancel()
	return s.request(ctx, newTestCall(), o)
}

// A call that gets no reply returns at its deadline. On a slow machine, the deadline can pass before
// the request is published.
func TestCallEndsAtDeadline(t *testing.T) {
	s := startServer(t)
	startExecutor(t, s, func(*nats.Msg) {})
	ctx, cancel := context.WithCancel(t.Context())
	defer time.AfterFunc(testTimeout, cancel).Stop()
	o := newUserOptions(s, "asker")
	o.Deadline = time.Now().Add(200 * time.Millisecond)
	if a := Do(ctx, newTestCall(), o); a.Sent != NotSent {
		wantResult(t, a, Lost, events.ReasonTimeout, "")
	}
}

// Reply headers are returned with lower-case names.
func TestReplyHeaderNamesAreLowerCased(t *testing.T) {
	s := startServer(t)
	startExecutor(t, s, func(m *nats.Msg) {
		_ = m.RespondMsg(&nats.Msg{Data: []byte(`{"effect_id":"E1","status":409,"why":"x"}`), Header: nats.Header{"Retry-After": {"7"}}})
	})
	a := Do(t.Context(), newTestCall(), newUserOptions(s, "asker"))
	if a.Sent != Answered || a.Status != 409 || a.Headers["retry-after"] != "7" {
		t.Fatalf("%+v", a)
	}
}

func TestOptionsValidate(t *testing.T) {
	if err := (Options{MaxBody: -1}).Validate(); err == nil || strings.Count(err.Error(), "\n") != 2 {
		t.Fatal(err)
	}
	wantResult(t, Do(t.Context(), newTestCall(), Options{}), NotSent, events.ReasonNotSent, "clock")
	if fmt.Sprint(NotSent, Lost, Answered) != "not sent lost answered" {
		t.Fatal("unexpected String values")
	}
}

// Invariant N8.
func TestConnectFindsExecutorWithoutDelivering(t *testing.T) {
	t.Parallel()
	s := startServer(t)
	opts := newUserOptions(s, "asker")
	if _, err := Connect(t.Context(), subject, opts); !errors.Is(err, errNoExecutor) {
		t.Fatalf("without an executor: %v", err)
	}
	requests := startExecutor(t, s, replyWith(successReply))
	conn, err := Connect(t.Context(), subject, opts)
	if err != nil {
		t.Fatal(err)
	}
	wantResult(t, conn.Do(t.Context(), newTestCall(), opts), Answered, "", "")
	wantRequests(t, requests, 1)
	if canTrace("2.10.27") {
		t.Error("a server without tracing would deliver the check")
	}
}
