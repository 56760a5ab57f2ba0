package recoverytest

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// latestHead reads the most recently published head as the auditor, verifies it with v, and returns
// it.
func latestHead(r *testnode.Fixture, v checkpoint.Verifier) checkpoint.Head {
	r.Helper()
	js, err := jetstream.New(r.UserClient("auditor").Conn())
	if err != nil {
		r.Fatal(err)
	}
	var h checkpoint.Head
	testnode.Eventually(r, "a head is published", func() bool {
		stream, err := js.Stream(r.Context(), wire.HeadStream)
		if err != nil {
			return false
		}
		m, err := stream.GetLastMsgForSubject(r.Context(), wire.HeadSubject)
		if err == nil {
			h, err = v.Open(string(m.Data))
			if err != nil {
				r.Fatal(err)
			}
		}
		return err == nil
	})
	return h
}

func loadHeadVerifier(r *testnode.Fixture) checkpoint.Verifier {
	r.Helper()
	key, err := r.OpenHome().HeadKey()
	if err != nil {
		r.Fatal(err)
	}
	return key.Verifier
}

func parseHashes(t testing.TB, texts []string) (out []tlog.Hash) {
	t.Helper()
	for _, text := range texts {
		h, err := tlog.ParseHash(text)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, h)
	}
	return out
}

// checkConsistency requests and verifies a proof that the log extends an earlier head.
func checkConsistency(r *testnode.Fixture, v checkpoint.Verifier, earlier checkpoint.Head) (checkpoint.Head, error) {
	r.Helper()
	var c wire.Consistency
	var err error
	testnode.Eventually(r, "a head is signed", func() bool {
		c, err = r.UserClient("auditor").Consistency(r.Context(), wire.ConsistencyRequest{Size: earlier.Size})
		return testnode.RefusalCode(err) != wire.WaitTimeout
	})
	if err != nil {
		r.Fatal(err)
	}
	h, err := v.Open(c.Head)
	if err == nil && earlier.Size > 0 {
		err = h.Continues(earlier, parseHashes(r, c.Hashes))
	}
	return h, err
}

// When a client requests a proof, the node signs a head on demand. Every head is consistent with
// the earlier heads, even after the data derived from the log has been lost (specification section
// 17).
func TestSignedHeadsAreConsistent(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	v := loadHeadVerifier(r)
	e := r.Submit("r", "1")
	p, err := r.UserClient("producer").Inclusion(t.Context(), wire.InclusionRequest{EffectID: e.EffectID, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	if err != nil {
		t.Fatal(err)
	}
	h, err := v.Open(p.Head)
	if err != nil {
		t.Fatal(err)
	}
	history, err := client.Call[wire.HistoryRequest, wire.History](t.Context(), r.UserClient("producer"), wire.EffectHistory, wire.HistoryRequest{EffectID: e.EffectID})
	if err != nil || len(history.Items) != len(p.Events) {
		t.Fatalf("%d events, %d proven, %v", len(history.Items), len(p.Events), err)
	}
	for i, proven := range p.Events {
		if err := h.Contains(proven.Leaf, history.Items[i].Event, parseHashes(t, proven.Hashes)); err != nil {
			t.Error(err)
		}
	}
	if err := v.CheckDocument(p.Signature, wire.InclusionDocument, p.Digest()); err != nil || p.Receipt == nil || *p.Receipt != *e.Receipt {
		t.Errorf("receipt = %+v, %v; want the effect's receipt with a valid signature", p.Receipt, err)
	}

	for name, lose := range map[string]func(){
		"nothing":          func() {},
		"the tree":         func() { mustRemoveExisting(t, filepath.Join(r.Dir, "tree")) },
		"the heads stream": func() { mustRemoveExisting(t, streamDir(t, r.Dir, wire.HeadStream)) },
	} {
		r.Stop()
		lose()
		r.Start()
		another := r.Submit("r", "without "+name)
		if _, err := r.UserClient("producer").Inclusion(t.Context(), wire.InclusionRequest{EffectID: another.EffectID, TimeoutMS: testnode.WaitTimeout.Milliseconds()}); err != nil {
			t.Fatal(err)
		}
		next, err := checkConsistency(r, v, h)
		if err != nil || next.Size <= h.Size {
			t.Fatalf("without %s: %+v after %+v: %v", name, next, h, err)
		}
		testnode.Eventually(t, "heads are published without "+name, func() bool { return latestHead(r, v).Size >= h.Size })
		h = next
	}
	testnode.Eventually(t, "the node signs heads", func() bool { return r.Status().Heads.Signing })
	if s := r.Status(); s.Heads.Key != v.String() || s.Heads.Size < h.Size {
		t.Errorf("heads = %+v, want the ledger's key and a size of at least %d", s.Heads, h.Size)
	}

	r.Stop()
	key := r.OpenHome().HeadKeyFile()
	mustRemoveExisting(t, key)
	r.Start()
	if _, err := os.Stat(key); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a second key was generated: %v", err)
	}
	_, err = r.UserClient("producer").Inclusion(t.Context(), wire.InclusionRequest{EffectID: e.EffectID, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	testnode.WantRefusal(t, err, wire.Unsupported)
	if s, err := r.UserClient("operator").Status(t.Context()); err != nil || s.Heads.Signing || !strings.Contains(s.Heads.Reason, key) || !s.Trusted {
		t.Errorf("status = %+v, %v; want a trusted ledger that signs no heads and names the key file", s, err)
	}
}

// A user cannot get a proof for an effect that they are not allowed to see. An effect that has not
// been admitted does not have a receipt.
func TestProofRequiresAccessToEffect(t *testing.T) {
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t))
	r.AddUser("second", events.RoleProducer)
	r.Start()
	r.OpenTask("shop", 1000)
	held, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("r", "held", 5))
	if err != nil {
		t.Fatal(err)
	}
	_, err = r.UserClient("second").Inclusion(t.Context(), wire.InclusionRequest{EffectID: held.EffectID, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	testnode.WantRefusal(t, err, wire.UnknownEffect)
	_, err = r.UserClient("producer").Inclusion(t.Context(), wire.InclusionRequest{EffectID: held.EffectID, Receipt: true, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	testnode.WantRefusal(t, err, wire.IllegalTransition)
	if p, err := r.UserClient("operator").Inclusion(t.Context(), wire.InclusionRequest{EffectID: held.EffectID, TimeoutMS: testnode.WaitTimeout.Milliseconds()}); err != nil || len(p.Events) == 0 || p.Receipt != nil {
		t.Errorf("%+v, %v", p, err)
	}
}

func mustRemoveExisting(t *testing.T, path string) {
	t.Helper()
	if _, err := os.Stat(path); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
}

// streamDir returns the embedded server's directory for a stream.
func streamDir(t *testing.T, dir, stream string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, "nats", "jetstream", "*", "streams", stream))
	if err != nil || len(found) != 1 {
		t.Fatalf("%v, %v", found, err)
	}
	return found[0]
}

// Any leader that has the key signs heads, and those heads are consistent with the ones signed by
// earlier leaders.
func TestHeadsAreConsistentAcrossLeaders(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	x, first, second := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
	v := loadHeadVerifier(first)
	e := first.Submit("r", "1")
	p, err := first.UserClient("producer").Inclusion(t.Context(), wire.InclusionRequest{EffectID: e.EffectID, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	if err != nil {
		t.Fatal(err)
	}
	h, err := v.Open(p.Head)
	if err != nil {
		t.Fatal(err)
	}
	operator := testnode.Dial(t, x.Server.ClientURL(), first.Dir, "operator")
	grown := func() {
		t.Helper()
		var next checkpoint.Head
		testnode.Eventually(t, "a head continues the last", func() bool {
			c, err := operator.Consistency(t.Context(), wire.ConsistencyRequest{Size: h.Size})
			if err != nil {
				return false
			}
			if next, err = v.Open(c.Head); err == nil {
				err = next.Continues(h, parseHashes(t, c.Hashes))
			}
			if err != nil {
				t.Fatalf("%+v after %+v: %v", next, h, err)
			}
			return next.Size > h.Size
		})
		h = next
	}

	testnode.Eventually(t, "the head is published", func() bool { return latestHead(first, v).Size >= h.Size })
	x.FailOver(t, first, second)
	if s := testnode.MustCall(t, operator.Status); s.Heads.Signing || !strings.Contains(s.Heads.Reason, "copy "+second.OpenHome().HeadKeyFile()) || s.Heads.Size < h.Size {
		t.Errorf("%+v", s.Heads)
	}
	second.Stop()
	key, err := os.ReadFile(first.OpenHome().HeadKeyFile())
	if err != nil {
		t.Fatal(err)
	}
	second.WriteFile("keys/heads.key", string(key))
	second.Start()
	testnode.AwaitLeader(t, x.Connect().Conn(), second.OpenHome().LedgerID())
	grown()
	first.Start()
	x.FailOver(t, second, first)
	grown()
}
