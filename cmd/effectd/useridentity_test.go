package main

import (
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// A producerFixture is a test ledger in which a producer holds a task and has one effect. The
// effect has a permit, but has not been admitted yet.
type producerFixture struct {
	t    *testing.T
	dir  string
	node *backgroundCmd
	held wire.Effect
}

func newProducerFixture(t *testing.T, dir string) *producerFixture {
	t.Helper()
	s := &producerFixture{t: t, dir: dir, node: serve(t, dir)}
	s.runCommand("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	s.held = decodeJSON[wire.Effect](t, s.sendFixedRequest("prepare").want(t, 0))
	return s
}

func (p *producerFixture) runCommand(args ...string) cmdResult {
	p.t.Helper()
	return effectd(p.t, append(args, "--data", p.dir)...)
}

// sendFixedRequest runs the command in args with a fixed task, step and payload, so that every call
// refers to the same effect.
func (p *producerFixture) sendFixedRequest(args ...string) cmdResult {
	p.t.Helper()
	return p.runCommand(append(args, "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "c", "--json", `{"account":"a","amount":5}`)...)
}

// withNodeStopped stops the node, calls f, and restarts the node.
func (p *producerFixture) withNodeStopped(f func()) {
	p.t.Helper()
	p.node.signalAndWait(p.t, syscall.SIGTERM)
	f()
	p.node = serve(p.t, p.dir)
}

// wantSameUser checks that the producer still owns its task and its effect.
func (p *producerFixture) wantSameUser() {
	p.t.Helper()
	p.runCommand("task", "get", "shop", "--as", "producer").want(p.t, 0).wantStdout(p.t, "main/producer")
	p.runCommand("admit", string(p.held.EffectID)).want(p.t, 0)
	p.runCommand("prepare", "-t", "shop", "-o", "charge", "--run-id", "r", `{"account":"a","amount":6}`).want(p.t, 0)
	p.runCommand("verify").want(p.t, 0)
}

// wantNewUser checks that the ledger treats the producer as a new user, who has no access to the
// old user's task or effect.
func (p *producerFixture) wantNewUser() {
	p.t.Helper()
	// The effect becomes `refused` as soon as the ledger records that the old user was removed.
	again := p.sendFixedRequest("submit", "--wait", "none")
	if e := decodeJSON[wire.Effect](p.t, again); e.EffectID != p.held.EffectID || e.State != wire.StatePermitted && e.State != wire.StateRefused {
		p.t.Errorf("a repeat by the new user: %+v", e)
	}
	for what, args := range map[string][]string{
		"admits the old user's effect": {"admit", string(p.held.EffectID)},
		"reads the old user's effect":  {"get", string(p.held.EffectID), "--as", "producer"},
		"reads the old user's task":    {"task", "get", "shop", "--as", "producer"},
		"uses the old user's task":     {"prepare", "-t", "shop", "-o", "charge", `{"account":"a","amount":6}`},
		"cancels the old user's run":   {"run", "cancel", "r"},
	} {
		if r := p.runCommand(args...); r.code != 1 {
			p.t.Errorf("the new user %s: %d %s%s", what, r.code, r.out, r.err)
		}
	}
	p.runCommand("verify").want(p.t, 0)
}

// A user who is removed and re-added while the node is stopped is treated as a new user.
func TestRecreatedUserInheritsNothing(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	s := newProducerFixture(t, dir)
	s.withNodeStopped(func() {
		s.runCommand("user", "remove", "producer").want(t, 0)
		s.runCommand("user", "add", "--role", "producer", "producer").want(t, 0)
	})
	s.wantNewUser()
}

// A user keeps their identity after a key rotation, whether or not the node is running. The
// previous key is rejected.
func TestUserKeepsIdentityAfterRotation(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	s := newProducerFixture(t, dir)
	s.withNodeStopped(func() {
		s.runCommand("user", "rotate", "producer").want(t, 0)
		s.runCommand("user", "rotate", "producer").want(t, 0)
	})
	s.runCommand("user", "rotate", "producer").want(t, 0).wantStdout(t, "rejects the previous key")
	s.wantSameUser()
}
