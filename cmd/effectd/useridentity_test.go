package main

import (
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// A producerFixture is a producer with a task and an effect that is permitted but not admitted.
type producerFixture struct {
	t    *testing.T
	dir  string
	node *backgroundCmd
	held wire.Effect
}

func newProducerFixture(t *testing.T, dir string) *producerFixture {
	t.Helper()
	s := &producerFixture{t: t, dir: dir, node: serve(t, dir)}
	s.do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	s.held = decodeJSON[wire.Effect](t, s.request("prepare").want(t, 0))
	return s
}

func (s *producerFixture) do(args ...string) cmdResult {
	s.t.Helper()
	return effectd(s.t, append(args, "--data", s.dir)...)
}

// request sends the same request each time.
func (s *producerFixture) request(args ...string) cmdResult {
	s.t.Helper()
	return s.do(append(args, "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "c", "--json", `{"account":"a","amount":5}`)...)
}

// whileStopped stops the node, calls f, and restarts the node.
func (s *producerFixture) whileStopped(f func()) {
	s.t.Helper()
	s.node.signal(s.t, syscall.SIGTERM)
	f()
	s.node = serve(s.t, s.dir)
}

// wantSameUser checks that the producer still owns its task and its effect.
func (s *producerFixture) wantSameUser() {
	s.t.Helper()
	s.do("task", "get", "shop", "--as", "producer").want(s.t, 0).wantStdout(s.t, "main/producer")
	s.do("admit", string(s.held.EffectID)).want(s.t, 0)
	s.do("prepare", "-t", "shop", "-o", "charge", "--run-id", "r", `{"account":"a","amount":6}`).want(s.t, 0)
	s.do("verify").want(s.t, 0)
}

// wantNewUser checks that the producer is a new user who inherits nothing.
func (s *producerFixture) wantNewUser() {
	s.t.Helper()
	// refused once the ledger has recorded the old user's removal
	again := s.request("submit", "--wait", "none")
	if e := decodeJSON[wire.Effect](s.t, again); e.EffectID != s.held.EffectID || e.State != wire.StatePermitted && e.State != wire.StateRefused {
		s.t.Errorf("a repeat by the new user: %+v", e)
	}
	for what, args := range map[string][]string{
		"admits the old user's effect": {"admit", string(s.held.EffectID)},
		"reads the old user's effect":  {"get", string(s.held.EffectID), "--as", "producer"},
		"reads the old user's task":    {"task", "get", "shop", "--as", "producer"},
		"uses the old user's task":     {"prepare", "-t", "shop", "-o", "charge", `{"account":"a","amount":6}`},
		"cancels the old user's run":   {"run", "cancel", "r"},
	} {
		if r := s.do(args...); r.code != 1 {
			s.t.Errorf("the new user %s: %d %s%s", what, r.code, r.out, r.err)
		}
	}
	s.do("verify").want(s.t, 0)
}

// A user who is removed and re-added while the node is stopped is treated as a new user.
func TestRecreatedUserInheritsNothing(t *testing.T) {
	t.Parallel()
	dir := ledgerDir(t)
	withCharge(t, dir)
	s := newProducerFixture(t, dir)
	s.whileStopped(func() {
		s.do("user", "remove", "producer").want(t, 0)
		s.do("user", "add", "--role", "producer", "producer").want(t, 0)
	})
	s.wantNewUser()
}

// A user keeps their identity after a key rotation, whether or not the node is running. The
// previous key is rejected.
func TestUserKeepsIdentityAfterRotation(t *testing.T) {
	t.Parallel()
	dir := ledgerDir(t)
	withCharge(t, dir)
	s := newProducerFixture(t, dir)
	s.whileStopped(func() {
		s.do("user", "rotate", "producer").want(t, 0)
		s.do("user", "rotate", "producer").want(t, 0)
	})
	s.do("user", "rotate", "producer").want(t, 0).wantStdout(t, "rejects the previous key")
	s.wantSameUser()
}
