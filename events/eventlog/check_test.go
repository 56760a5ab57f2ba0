package eventlog

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/wire"
)

// If the stream is missing, Attach returns [ErrUntrusted] instead of creating the stream (invariant
// L6).
func TestAttachDoesNotCreateMissingStream(t *testing.T) {
	srv := startServer(t, t.TempDir())
	js := connect(t, srv.ClientURL())
	_, err := Attach(testContext(t), js, Config{})
	wantError(t, err, ErrUntrusted)
	if !strings.Contains(err.Error(), "missing") {
		t.Fatal(err)
	}
	_, err = js.Stream(testContext(t), wire.LogStream)
	wantError(t, err, jetstream.ErrStreamNotFound)
}

func TestCreateRefusesAnExistingStream(t *testing.T) {
	srv := startServer(t, t.TempDir())
	s := createLog(t, srv.ClientURL(), Config{LedgerID: testLedgerID})
	list := newTestEntries(3, "a", 0)
	appendAll(t, s, list)
	_, err := Create(testContext(t), connect(t, srv.ClientURL()), Config{LedgerID: testLedgerID})
	wantError(t, err, ErrExists)
	if of, err := MadeFor(testContext(t), connect(t, srv.ClientURL())); err != nil || of != testLedgerID {
		t.Errorf("made for %q, %v", of, err)
	}
	attached, err := Attach(testContext(t), connect(t, srv.ClientURL()), Config{LedgerID: testLedgerID})
	if err != nil {
		t.Fatal(err)
	}
	wantEntries(t, mustReadAll(t, attached), list)
}

func TestAttachRejectsUnsafeStreamConfig(t *testing.T) {
	srv := startServer(t, t.TempDir())
	js := connect(t, srv.ClientURL())
	for wantText, weaken := range map[string]func(*jetstream.StreamConfig){
		"must have effects.log as its only subject":  func(c *jetstream.StreamConfig) { c.Subjects = []string{"effects.log", "effects.more"} },
		"as its only subject":                        func(c *jetstream.StreamConfig) { c.Subjects = []string{"effects.>"} },
		"does not use file storage":                  func(c *jetstream.StreamConfig) { c.Storage, c.MaxBytes = jetstream.MemoryStorage, 1<<20 },
		"persists asynchronously":                    func(c *jetstream.StreamConfig) { c.PersistMode = jetstream.AsyncPersistMode },
		"does not acknowledge":                       func(c *jetstream.StreamConfig) { c.NoAck = true },
		`does not use the "limits" retention policy`: func(c *jetstream.StreamConfig) { c.Retention = jetstream.WorkQueuePolicy },
		"discard old entries":                        func(c *jetstream.StreamConfig) { c.Discard = jetstream.DiscardOld },
		"does not have a size limit":                 func(c *jetstream.StreamConfig) { c.MaxBytes = -1 },
		"number of messages":                         func(c *jetstream.StreamConfig) { c.MaxMsgs = 10 },
		"per subject":                                func(c *jetstream.StreamConfig) { c.MaxMsgsPerSubject = 10 },
		"size of a message":                          func(c *jetstream.StreamConfig) { c.MaxMsgSize = 1000 },
		"limits the age":                             func(c *jetstream.StreamConfig) { c.MaxAge = time.Hour },
		"allows TTLs":                                func(c *jetstream.StreamConfig) { c.AllowMsgTTL = true },
		"allows rollup":                              func(c *jetstream.StreamConfig) { c.AllowRollup, c.DenyPurge = true, false },
		"allows messages to be deleted":              func(c *jetstream.StreamConfig) { c.DenyDelete = false },
		"allows messages to be purged":               func(c *jetstream.StreamConfig) { c.DenyPurge = false },
		"does not allow direct":                      func(c *jetstream.StreamConfig) { c.AllowDirect = false },
		"has sources":                                func(c *jetstream.StreamConfig) { c.Sources = []*jetstream.StreamSource{{Name: "OTHER"}} },
		"transforms subjects": func(c *jetstream.StreamConfig) {
			c.SubjectTransform = &jetstream.SubjectTransformConfig{Source: ">", Destination: "a.>"}
		},
		"republishes":  func(c *jetstream.StreamConfig) { c.RePublish = &jetstream.RePublish{Source: ">", Destination: "a.>"} },
		"is a counter": func(c *jetstream.StreamConfig) { c.AllowMsgCounter, c.Discard = true, jetstream.DiscardOld },
		"scheduled messages": func(c *jetstream.StreamConfig) {
			c.AllowMsgSchedules, c.AllowRollup, c.DenyPurge, c.Discard = true, true, false, jetstream.DiscardOld
		},
		"duplicate window longer than": func(c *jetstream.StreamConfig) { c.Duplicates = time.Hour },
		"is a mirror": func(c *jetstream.StreamConfig) {
			c.Subjects, c.Mirror, c.Duplicates, c.Retention = nil, &jetstream.StreamSource{Name: "OTHER"}, 0, jetstream.LimitsPolicy
		},
	} {
		t.Run(wantText, func(t *testing.T) {
			c := Config{}.StreamConfig()
			weaken(&c)
			if _, err := js.CreateStream(testContext(t), c); err != nil {
				t.Fatal(err)
			}
			defer func() {
				if err := js.DeleteStream(context.WithoutCancel(t.Context()), c.Name); err != nil {
					t.Fatal(err)
				}
			}()
			_, err := Attach(testContext(t), js, Config{})
			wantDistrustReason(t, err, wantText)
		})
	}
}

func wantDistrustReason(t *testing.T, err error, wantText string) {
	t.Helper()
	var d *Distrust
	if !errors.As(err, &d) || !strings.Contains(d.Reason, wantText) {
		t.Fatalf("got %v, want distrust because it %s", err, wantText)
	}
}

func TestAttachRequiresReplicas(t *testing.T) {
	srv := startServer(t, t.TempDir())
	createLog(t, srv.ClientURL(), Config{})
	_, err := Attach(testContext(t), connect(t, srv.ClientURL()), Config{Replicas: 3})
	wantDistrustReason(t, err, "1 replicas, want 3")
}

// Attach lists every problem, and rejects a sealed stream.
func TestAttachListsEveryProblem(t *testing.T) {
	srv := startServer(t, t.TempDir())
	js := connect(t, srv.ClientURL())
	c := Config{}.StreamConfig()
	c.DenyDelete, c.DenyPurge = false, false
	if _, err := js.CreateStream(testContext(t), c); err != nil {
		t.Fatal(err)
	}
	_, err := Attach(testContext(t), js, Config{Replicas: 2})
	for _, wantText := range []string{"1 replicas, want 2", "allows messages to be deleted", "allows messages to be purged"} {
		wantDistrustReason(t, err, wantText)
	}
	c.Sealed = true
	if _, err := js.UpdateStream(testContext(t), c); err != nil {
		t.Fatal(err)
	}
	_, err = Attach(testContext(t), js, Config{})
	wantDistrustReason(t, err, "is sealed")
}

func TestAttachRefusesDeletedMessages(t *testing.T) {
	srv := startServer(t, t.TempDir())
	js := connect(t, srv.ClientURL())
	c := Config{}.StreamConfig()
	c.DenyDelete = false
	stream, err := js.CreateStream(testContext(t), c)
	if err != nil {
		t.Fatal(err)
	}
	appendAll(t, newStream(js, stream, Config{}), newTestEntries(5, "a", 0))
	if err := stream.DeleteMsg(testContext(t), 3); err != nil {
		t.Fatal(err)
	}
	_, err = Attach(testContext(t), js, Config{})
	wantDistrustReason(t, err, "reports 1 deleted messages")
	if err := stream.DeleteMsg(testContext(t), 1); err != nil {
		t.Fatal(err)
	}
	_, err = Attach(testContext(t), js, Config{})
	wantDistrustReason(t, err, "begins at entry 2")
}

// Check detects changes made after Attach.
func TestCheckDetectsChanges(t *testing.T) {
	srv := startServer(t, t.TempDir())
	s := createLog(t, srv.ClientURL(), Config{LedgerID: testLedgerID})
	appendAll(t, s, newTestEntries(5, "a", 0))
	if err := s.Check(testContext(t)); err != nil {
		t.Fatal(err)
	}
	admin := connect(t, srv.ClientURL())
	c := Config{}.StreamConfig()
	c.MaxMsgs = 2
	if _, err := admin.UpdateStream(testContext(t), c); err != nil {
		t.Fatal(err)
	}
	wantDistrustReason(t, s.Check(testContext(t)), "number of messages")

	if err := admin.DeleteStream(testContext(t), wire.LogStream); err != nil {
		t.Fatal(err)
	}
	wantDistrustReason(t, s.Check(testContext(t)), "missing")
	_, err := s.Read(testContext(t), 1, 0)
	wantDistrustReason(t, err, "missing")
	wantDistrustReason(t, s.Append(testContext(t), newTestEntries(6, "a", 0)[5]), "missing")

	c.MaxMsgs = -1
	if _, err := admin.CreateStream(testContext(t), c); err != nil {
		t.Fatal(err)
	}
	wantDistrustReason(t, s.Check(testContext(t)), "replaced")
}

func TestValidateListsEveryProblem(t *testing.T) {
	err := Config{Replicas: 9, MaxBytes: -1, AckWait: -1, Poll: -1}.Validate()
	for _, wantText := range []string{"replicas", "maximum log size", "acknowledgement timeout", "poll"} {
		if err == nil || !strings.Contains(err.Error(), wantText) {
			t.Fatalf("%v does not mention %s", err, wantText)
		}
	}
	if err := (Config{}).Validate(); err != nil {
		t.Fatal(err)
	}
}
