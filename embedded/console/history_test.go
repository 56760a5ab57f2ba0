package console

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/projector"
)

// fakeNode is a [Node] that serves the state and log of a [rehearsal.World].
type fakeNode struct {
	Node
	*rehearsal.World
}

func (n fakeNode) State() *aggregate.State                 { return n.World.State }
func (n fakeNode) Fresh(context.Context)                   {}
func (n fakeNode) Now() events.Instant                     { return n.At }
func (n fakeNode) Ask(endpoint.Request) (any, *wire.Error) { return 1, nil }
func (n fakeNode) IsTrusted() bool                         { return true }
func (n fakeNode) Health(aggregate.Caller) Health          { return Health{} }
func (n fakeNode) Read(_ context.Context, from uint64, _ int) ([]events.Stored, error) {
	return n.Entries[min(int(from)-1, len(n.Entries)):], nil
}

// brokenStore is a store whose reads all fail.
type brokenStore struct {
	aggregate.Snapshot
	of aggregate.Head
}

var errBrokenStore = errors.New("the temporary directory was deleted")

func (s brokenStore) At() (uint64, events.Digest)          { return s.of.Seq, s.of.SHA256 }
func (s brokenStore) Record(aggregate.Key) ([]byte, error) { return nil, errBrokenStore }
func (s brokenStore) Rows(aggregate.Kind, string, int) ([]aggregate.Row, error) {
	return nil, errBrokenStore
}

// If the store behind a past state cannot be read, the page fails instead of being rendered with
// records missing.
func TestPastPageFailsOnUnreadableStore(t *testing.T) {
	t.Parallel()
	w := rehearsal.New()
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "note", `{"account":"a"}`, "run", "1")).EffectID
	w.Do(w.Claim(id))
	w.Do(w.Report(id, events.OutcomeSucceeded, nil))
	s, err := New(Config{Node: fakeNode{World: w}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	user, _ := w.State.User(rehearsal.Auditor.Actor())
	secret, _ := s.sessions.startSession(s.newGrant(user), "")
	get := func() *httptest.ResponseRecorder {
		r := httptest.NewRequest(http.MethodGet, "http://localhost/effects?at=2026-01-01T00:00:01Z", nil)
		r.AddCookie(&http.Cookie{Name: "effectd", Value: secret})
		answer := httptest.NewRecorder()
		s.ServeHTTP(answer, r)
		return answer
	}
	if answer := get(); answer.Code != http.StatusOK || !strings.Contains(answer.Body.String(), string(id)) {
		t.Fatalf("%d %s", answer.Code, answer.Body)
	}
	then := s.history.cache[0].then.State
	then.Evict(brokenStore{of: then.Head()}, 0)
	if answer := get(); answer.Code != http.StatusServiceUnavailable || !strings.Contains(answer.Body.String(), errBrokenStore.Error()) {
		t.Errorf("%d %s", answer.Code, answer.Body)
	}
	if answer := get(); answer.Code != http.StatusOK || !strings.Contains(answer.Body.String(), string(id)) {
		t.Errorf("opened again: %d %s", answer.Code, answer.Body)
	}
}

// A past page names its checkpoint, and is replayed from the first entry once that turns out to be unreadable.
func TestPastPageStartsFromCheckpoint(t *testing.T) {
	t.Parallel()
	w := rehearsal.New()
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "note", `{"account":"a"}`, "run", "1")).EffectID
	h, err := home.Init(t.TempDir(), home.InitOptions{Policy: "x", Now: time.Now()}, func(*home.Home) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	p, err := projector.Open(h.ProjectionDir(), projector.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(p.ApplyMany(t.Context(), w.Entries), p.Checkpoint(), p.Close()); err != nil {
		t.Fatal(err)
	}
	note := "checkpoint at " + w.State.Head().Last.String()
	w.Do(w.Claim(id))
	w.Do(w.Report(id, events.OutcomeSucceeded, nil))
	s, err := New(Config{Node: fakeNode{World: w}, Home: h, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	user, _ := w.State.User(rehearsal.Auditor.Actor())
	secret, _ := s.sessions.startSession(s.newGrant(user), "")
	get := func() string {
		r := httptest.NewRequest(http.MethodGet, "http://localhost/effects?at="+w.State.Head().Last.String(), nil)
		r.AddCookie(&http.Cookie{Name: "effectd", Value: secret})
		answer := httptest.NewRecorder()
		s.ServeHTTP(answer, r)
		<-s.history.cache[0].ready
		return answer.Body.String()
	}
	get() // starts the replay
	if page := get(); !strings.Contains(page, string(id)) || !strings.Contains(page, note) {
		t.Fatalf("page = %s, want %s and %q", page, id, note)
	}
	then := s.history.cache[0].then.State
	then.Evict(brokenStore{of: then.Head()}, 0)
	if page := get(); !strings.Contains(page, "Reading the log") {
		t.Errorf("page with an unreadable checkpoint = %s, want the replay's progress", page)
	}
	if page := get(); !strings.Contains(page, string(id)) || strings.Contains(page, note) {
		t.Errorf("page after the replay = %s, want %s and no checkpoint", page, id)
	}
}

// laggingNode is a node whose state advances only when Fresh is called.
type laggingNode struct {
	fakeNode
	state *aggregate.State
}

func (n *laggingNode) State() *aggregate.State { return n.state }
func (n *laggingNode) Fresh(context.Context)   { n.state = n.World.State }

// A page includes every write that was acknowledged before the page was requested (invariant C8).
func TestPageIncludesAcknowledgedWrites(t *testing.T) {
	t.Parallel()
	w := rehearsal.New()
	n := &laggingNode{fakeNode{World: w}, w.State.Branch()}
	s, err := New(Config{Node: n, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	user, _ := w.State.User(rehearsal.Auditor.Actor())
	secret, _ := s.sessions.startSession(s.newGrant(user), "")
	_, _, revision := w.State.Policy()
	w.Do(aggregate.ChangePolicy{Text: "permit (principal, action, resource); // just now", Replaces: revision})
	r, answer := httptest.NewRequest(http.MethodGet, "http://localhost/policy", nil), httptest.NewRecorder()
	r.AddCookie(&http.Cookie{Name: "effectd", Value: secret})
	s.ServeHTTP(answer, r)
	if answer.Code != http.StatusOK || !strings.Contains(answer.Body.String(), "// just now") {
		t.Errorf("%d %s", answer.Code, answer.Body)
	}
}

// A position beyond the end of the log can be viewed once the log has reached that position.
func TestFuturePositionLoadsOnceLogReachesIt(t *testing.T) {
	t.Parallel()
	tiertest.Bubble(t, func(t *testing.T) {
		w := rehearsal.New()
		h := &history{node: fakeNode{World: w}, now: time.Now, ctx: t.Context()}
		next := uint64(len(w.Entries)) + 1
		point, err := replay.ParsePoint(events.Position{Seq: next}.String())
		if err != nil {
			t.Fatal(err)
		}
		ask := func() error {
			m := h.getOrCreatePastState("next", func(m *pastState) { m.point = point })
			<-m.ready
			return m.err
		}
		if ask() == nil {
			t.Fatal("got a state for a position beyond the end of the log")
		}
		w.Restart()
		time.Sleep(provisionalTTL)
		synctest.Wait()
		if err := ask(); err != nil {
			t.Error(err)
		}
	})
}

// A request that is in progress fails once its user has been removed, even if a new user is then
// created with the same name.
func TestCallFailsAfterUserIsReplaced(t *testing.T) {
	t.Parallel()
	w := rehearsal.New()
	user, _ := w.State.User(rehearsal.Operator.Actor())
	v := &userRequest{Console: &Console{node: fakeNode{World: w}}, who: endpoint.Caller{Tenant: "main", Principal: "operator"}, user: user}
	if _, refusal := call[int](v, wire.EffectGet, nil); refusal != nil {
		t.Fatal(refusal)
	}
	users := rehearsal.Users()
	i := slices.IndexFunc(users, func(u events.User) bool { return u.PublicKey == user.PublicKey })
	users[i].PublicKey, _ = rehearsal.Key(aggregate.Caller{Principal: "successor"}).PublicKey()
	w.Do(aggregate.ChangeAccess{Users: users})
	if _, refusal := call[int](v, wire.EffectGet, nil); refusal == nil {
		t.Error("the request continued as a different user")
	}
}
