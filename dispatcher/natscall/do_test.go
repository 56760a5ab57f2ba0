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
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// patience is what any wait may take before it is a failure.
const patience = 3 * time.Minute

const subject = "effects.exec.main.job"

// start runs a NATS server. User "mute" may not publish, user "deaf" may not read,
// user "asker" may do both.
func start(t *testing.T) *server.Server {
	t.Helper()
	allow := func(subjects ...string) *server.SubjectPermission { return &server.SubjectPermission{Allow: subjects} }
	return startWith(t, &server.Options{MaxPayload: 2 << 20, JetStream: true, StoreDir: t.TempDir(),
		Users: []*server.User{
			{Username: "asker", Password: "p"},
			{Username: "mute", Password: "p", Permissions: &server.Permissions{Publish: allow("other")}},
			{Username: "deaf", Password: "p", Permissions: &server.Permissions{Subscribe: allow("other")}},
		}})
}

func startWith(t *testing.T, o *server.Options) *server.Server {
	t.Helper()
	o.Host, o.Port, o.NoSigs, o.NoLog, o.AuthTimeout = "127.0.0.1", server.RANDOM_PORT, true, true, patience.Seconds()
	s, err := server.NewServer(o)
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	if !s.ReadyForConnections(patience) {
		t.Fatal("the server does not start")
	}
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	return s
}

func options(s *server.Server, user string) Options {
	return Options{Now: time.Now, Deadline: time.Now().Add(patience), Shutdown: errStop,
		Connect: func(_ context.Context, opts ...nats.Option) (*nats.Conn, error) {
			return nats.Connect(s.ClientURL(), append([]nats.Option{nats.UserInfo(user, "p"), nats.Timeout(time.Minute)}, opts...)...)
		}}
}

var errStop = errors.New("stop")

// executor serves the operation in the queue group; asked counts what it got.
func executor(t *testing.T, s *server.Server, serve func(*nats.Msg)) (asked *atomic.Int64) {
	t.Helper()
	nc, err := nats.Connect(s.ClientURL(), nats.UserInfo("asker", "p"), nats.NoReconnect(), nats.Timeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	asked = &atomic.Int64{}
	if _, err := nc.QueueSubscribe(subject, "executors", func(m *nats.Msg) { asked.Add(1); serve(m) }); err != nil {
		t.Fatal(err)
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	return asked
}

func says(body string) func(*nats.Msg) { return func(m *nats.Msg) { _ = m.Respond([]byte(body)) } }

const done = `{"effect_id":"E1","status":200}`

func call() Call { return Call{Subject: subject, EffectID: "E1", Body: []byte(`{"effect_id":"E1"}`)} }

// ended checks how a call ended, and that nobody was asked more often than once.
func ended(t *testing.T, a Answer, sent Sent, reason events.Reason, says string) {
	t.Helper()
	if a.Sent != sent || a.Reason != reason || !strings.Contains(a.Detail, says) {
		t.Fatalf("%+v, want %s %s %q", a, sent, reason, says)
	}
}

func count(t *testing.T, asked *atomic.Int64, want int64) {
	t.Helper()
	if got := asked.Load(); got != want {
		t.Fatalf("executors were asked %d times, want %d", got, want)
	}
}

// second does something when the clock is read immediately before the publish.
func second(o *Options, then func() time.Time) {
	reads := 0
	o.Now = func() time.Time {
		if reads++; reads == 2 {
			return then()
		}
		return time.Now()
	}
}

// N1: of many executors one is asked, whatever it takes on: one operation, or all.
func TestOneOfMany(t *testing.T) {
	s := start(t)
	var asked []*atomic.Int64
	for range 3 {
		asked = append(asked, executor(t, s, says(done)))
	}
	for range 20 {
		a := Do(t.Context(), call(), options(s, "asker"))
		ended(t, a, Answered, "", "")
		if a.Status != 200 || string(a.Body) != done {
			t.Fatalf("%+v", a)
		}
	}
	if total := asked[0].Load() + asked[1].Load() + asked[2].Load(); total != 20 {
		t.Fatalf("asked %d times for 20 effects", total)
	}
}

// captured: N4, a stream that captures the subject acknowledges every request. That
// is no answer, neither with an executor nor without one.
func captured(t *testing.T) string {
	s := start(t)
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
	alone := soon(t, call(), options(s, "asker"), func(a Answer) bool { return strings.Contains(a.Detail, "effect: 1") })
	ended(t, alone, Lost, events.ReasonTimeout, "do not name the effect: 1")
	asked := executor(t, s, func(m *nats.Msg) {
		time.AfterFunc(100*time.Millisecond, func() { _ = m.Respond([]byte(done)) }) // after the acknowledgement
	})
	ended(t, Do(t.Context(), call(), options(s, "asker")), Answered, "", "")
	count(t, asked, 1)
	return proven(alone)
}

// N5: a server that stands still and goes on after the deadline gets nothing more of
// what had not reached its machine by then.
func TestNothingAfterDeadline(t *testing.T) {
	s := start(t)
	asked := executor(t, s, says(done))
	var d *dam
	o := options(s, "asker")
	o.Connect = func(_ context.Context, opts ...nats.Option) (*nats.Conn, error) {
		d = newDam(t, s.Addr().String())
		return nats.Connect(d.url, append([]nats.Option{nats.UserInfo("asker", "p")}, opts...)...)
	}
	large := call()
	large.Body = bytes.Repeat([]byte(" "), 64<<10)
	ended(t, soon(t, large, o, wasSent), Lost, events.ReasonTimeout, "")
	<-d.stalled
	before := s.NumClients()
	d.open()
	<-d.over
	for s.NumClients() == before { // it reads to the end of the connection
		<-time.After(time.Millisecond)
	}
	ended(t, Do(t.Context(), call(), options(s, "asker")), Answered, "", "") // comes after whatever was passed on
	count(t, asked, 1)
}

// soon makes a call whose deadline comes once that much was reached.
func soon(t *testing.T, c Call, o Options, reached func(Answer) bool) Answer {
	t.Helper()
	return prooftest.Soon(func(within time.Duration) Answer {
		o.Deadline = time.Now().Add(within)
		return Do(t.Context(), c, o)
	}, reached)
}

func wasSent(a Answer) bool { return a.Sent != NotSent }

// A reply carries headers of its own.
func TestReplyHeaders(t *testing.T) {
	s := start(t)
	executor(t, s, func(m *nats.Msg) {
		_ = m.RespondMsg(&nats.Msg{Data: []byte(`{"effect_id":"E1","status":409,"why":"x"}`), Header: nats.Header{"Retry-After": {"7"}}})
	})
	a := Do(t.Context(), call(), options(s, "asker"))
	if a.Sent != Answered || a.Status != 409 || a.Headers["retry-after"] != "7" {
		t.Fatalf("%+v", a)
	}
}

func TestOptionsValidate(t *testing.T) {
	if err := (Options{MaxBody: -1}).Validate(); err == nil || strings.Count(err.Error(), "\n") != 2 {
		t.Fatal(err)
	}
	ended(t, Do(t.Context(), call(), Options{}), NotSent, events.ReasonNotSent, "clock")
	if fmt.Sprint(NotSent, Lost, Answered) != "not sent lost answered" {
		t.Fatal("words")
	}
}
