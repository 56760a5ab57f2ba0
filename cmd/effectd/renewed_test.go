package main

import (
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// shopping is a producer with a task and an effect that is permitted and not admitted.
type shopping struct {
	t    *testing.T
	dir  string
	node *served
	held wire.Effect
}

func goShopping(t *testing.T, dir string) *shopping {
	t.Helper()
	s := &shopping{t: t, dir: dir, node: serve(t, dir)}
	s.do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	s.held = object[wire.Effect](t, s.ask("prepare").want(t, 0))
	return s
}

func (s *shopping) do(args ...string) ran {
	s.t.Helper()
	return effectd(s.t, append(args, "--data", s.dir)...)
}

// ask asks for the same effect each time.
func (s *shopping) ask(args ...string) ran {
	s.t.Helper()
	return s.do(append(args, "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "c", "--json", `{"account":"a","amount":5}`)...)
}

// restarted does something while the node is stopped.
func (s *shopping) restarted(meanwhile func()) {
	s.t.Helper()
	s.node.signal(s.t, syscall.SIGTERM)
	meanwhile()
	s.node = serve(s.t, s.dir)
}

// keeps holds that the producer still is who it was.
func (s *shopping) keeps() {
	s.t.Helper()
	s.do("task", "get", "shop", "--as", "producer").want(s.t, 0).prints(s.t, "main/producer")
	s.do("admit", string(s.held.EffectID)).want(s.t, 0)
	s.do("prepare", "-t", "shop", "-o", "charge", "--run-id", "r", `{"account":"a","amount":6}`).want(s.t, 0)
	s.do("verify").want(s.t, 0)
}

// lost holds that the producer is another one, and inherits nothing.
func (s *shopping) lost() {
	s.t.Helper()
	again := s.ask("submit", "--wait", "none") // refused once the ledger has recorded its end
	if e := object[wire.Effect](s.t, again); e.EffectID != s.held.EffectID || e.State != wire.StatePermitted && e.State != wire.StateRefused {
		s.t.Errorf("a repeat by the new user: %+v", e)
	}
	for what, args := range map[string][]string{
		"admits what the former one prepared": {"admit", string(s.held.EffectID)},
		"reads what the former one prepared":  {"get", string(s.held.EffectID), "--as", "producer"},
		"sees the task of the former one":     {"task", "get", "shop", "--as", "producer"},
		"uses the task of the former one":     {"prepare", "-t", "shop", "-o", "charge", `{"account":"a","amount":6}`},
		"ends the run of the former one":      {"run", "cancel", "r"},
	} {
		if r := s.do(args...); r.code != 1 {
			s.t.Errorf("the new user %s: %d %s%s", what, r.code, r.out, r.err)
		}
	}
	s.do("verify").want(s.t, 0)
}

// A user that is removed and added again while the node is stopped is another user.
func TestRenewedUser(t *testing.T) {
	t.Parallel()
	dir := ledgerDir(t)
	withCharge(t, dir)
	s := goShopping(t, dir)
	s.restarted(func() {
		s.do("user", "remove", "producer").want(t, 0)
		s.do("user", "add", "--role", "producer", "producer").want(t, 0)
	})
	s.lost()
}

// A user that gets another key stays who it is, whether the node runs or not; the former
// key is refused.
func TestRotatedUser(t *testing.T) {
	t.Parallel()
	dir := ledgerDir(t)
	withCharge(t, dir)
	s := goShopping(t, dir)
	s.restarted(func() {
		s.do("user", "rotate", "producer").want(t, 0)
		s.do("user", "rotate", "producer").want(t, 0)
	})
	s.do("user", "rotate", "producer").want(t, 0).prints(t, "refuses the former key")
	s.keeps()
}
