package sealed

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

const maxBodyBytes, maxReturnedBodyBytes = 16 << 10, 1 << 20

func newUnprotectedEffect(id string) *aggregate.Effect {
	return &aggregate.Effect{ID: events.EffectID(id), Tenant: rehearsal.Producer.Tenant, Prepared: &events.Prepared{}}
}

func (f *fixture) storeResponse(e *aggregate.Effect, returned bool, outcome events.Outcome, body string) {
	headers := map[string]string{"request-id": "r1", "huge": strings.Repeat("h", maxHeaderBytes)}
	c := &operation.Contract{ReturnResponse: returned, ResponseKeep: operation.DefaultResponseKeep}
	if e.Prepared.PayloadRef != "" {
		c.Payload = operation.PayloadProtected
	}
	f.responses.Keep(e, c, outcome, len(body), func() operation.Response {
		return operation.Response{Status: 400, Headers: headers, Body: []byte(body)}
	}, false)
}

func (f *fixture) readStoredResponse(e *aggregate.Effect) (storedResponse, bool) {
	f.t.Helper()
	kept, err := f.responses.read(f.t.Context(), e.Tenant, e.ID)
	if err != nil && !errors.Is(err, errNoResponse) {
		f.t.Fatal(err)
	}
	return kept, err == nil
}

func TestStoredResponseDependsOnOutcomeAndContract(t *testing.T) {
	t.Parallel()
	b := newFixture(t, Config{})
	if _, found := b.readStoredResponse(newUnprotectedEffect("before")); found {
		t.Error("a response was found before the stream exists")
	}
	// With this body, truncating at either size limit splits a multi-byte character.
	body := "x" + strings.Repeat("é", maxReturnedBodyBytes)
	for i, c := range []struct {
		protected, returned bool
		outcome             events.Outcome
		size                int
	}{
		{outcome: events.OutcomeSucceeded},
		{outcome: events.OutcomeFailed, size: maxBodyBytes - 1},
		{outcome: "", size: maxBodyBytes - 1},
		{protected: true, outcome: events.OutcomeFailed},
		{returned: true, outcome: events.OutcomeSucceeded, size: maxReturnedBodyBytes - 1},
		{protected: true, returned: true, outcome: events.OutcomeFailed, size: maxReturnedBodyBytes - 1},
	} {
		e := newUnprotectedEffect(fmt.Sprint("E", i))
		if c.protected {
			e.Prepared.PayloadRef = "ref"
		}
		b.storeResponse(e, c.returned, c.outcome, body)
		kept, found := b.readStoredResponse(e)
		if r := kept.Response; found != (c.size > 0) || string(r.Body) != body[:c.size] ||
			found && (!r.Truncated || len(r.Headers) != 1 || r.Headers["request-id"] != "r1") {
			t.Errorf("%+v: found %v, %d bytes, headers %v", c, found, len(r.Body), r.Headers)
		}
	}
}

// Responses are stored only as ciphertext and expire after a time. A response that is copied to
// another effect's subject cannot be read.
func TestStoredResponseIsEncryptedAndExpires(t *testing.T) {
	t.Parallel()
	b := newFixture(t, Config{ResponseKeep: time.Hour})
	e := newUnprotectedEffect("E")
	b.storeResponse(e, false, "", "first")
	b.storeResponse(e, false, "", "second")
	if kept, _ := b.readStoredResponse(e); string(kept.Response.Body) != "second" {
		t.Errorf("kept %q", kept.Response.Body)
	}
	m, err := b.responses.getLastMessage(t.Context(), responseSubject(e.Tenant, e.ID))
	if err != nil || bytes.Contains(m.Data, []byte("request-id")) || m.Header.Get(jetstream.MsgTTLHeader) != "1h0m0s" {
		t.Fatalf("%+v, %v", m, err)
	}
	if _, err := b.js.Publish(t.Context(), responseSubject(e.Tenant, "other"), m.Data); err != nil {
		t.Fatal(err)
	}
	if kept, err := b.responses.read(t.Context(), e.Tenant, "other"); err == nil {
		t.Errorf("served for another effect: %+v", kept)
	}
}

// Shredding an effect removes all of its responses, and prevents writes that are still in flight
// from storing a new one (invariant S8).
func TestShredRemovesResponsesAndBlocksLateWrites(t *testing.T) {
	t.Parallel()
	b := newFixture(t, Config{})
	e := newUnprotectedEffect("E")
	b.storeResponse(e, false, "", "first")
	b.storeResponse(e, false, "", "second")
	for _, want := range []bool{true, false} {
		if found, err := b.Shred(t.Context(), e, events.SystemActor, ""); err != nil || found != want {
			t.Fatalf("found %v, want %v: %v", found, want, err)
		}
		b.storeResponse(e, false, "", "written late by another node")
		if kept, found := b.readStoredResponse(e); found {
			t.Errorf("stored response = %+v, want none", kept)
		}
	}
	for next := uint64(1); ; {
		m, err := b.responses.getMessage(t.Context(), beside.Request{Seq: next, NextFor: responseSubject(e.Tenant, e.ID)})
		if errors.Is(err, errNoResponse) {
			break
		}
		if err != nil || len(m.Data) > 0 {
			t.Fatalf("message = %+v, %v; want an empty one", m, err)
		}
		next = m.Sequence + 1
	}
}

// Shred fails if it cannot write the tombstone, because without a tombstone another node could
// still store a response (invariant S8).
func TestShredFailsIfTombstoneCannotBeWritten(t *testing.T) {
	t.Parallel()
	b := newFixture(t, Config{})
	stream, err := b.responses.ensureStream(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	config := stream.CachedInfo().Config
	config.MaxMsgSize = 1
	if _, err := b.js.UpdateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Shred(t.Context(), newUnprotectedEffect("E"), events.SystemActor, ""); err == nil {
		t.Error("the shred succeeded")
	}
}

// While the store is unresponsive, Keep still returns immediately, and the number of pending
// responses stays bounded (invariant S7).
func TestKeepNeverBlocks(t *testing.T) {
	t.Parallel()
	b := newFixture(t, Config{})
	b.responses.streamMu.Lock()
	body := strings.Repeat("x", maxReturnedBodyBytes)
	for range 2 * maxPendingBytes / maxReturnedBodyBytes {
		b.storeResponse(newUnprotectedEffect("E"), true, "", body)
	}
	b.responses.mu.Lock()
	if n := b.responses.pendingBytes; n == 0 || n > maxPendingBytes {
		t.Errorf("%d bytes are pending", n)
	}
	b.responses.mu.Unlock()
	b.mu.Lock()
	// make the remaining writes fail quickly
	b.load = func() (*Key, error) { return nil, errors.New("no key") }
	b.at = nil
	b.mu.Unlock()
	b.responses.streamMu.Unlock()
	b.responses.Close()
	if n := b.responses.pendingBytes; n != 0 || len(b.responses.pending) != 0 {
		t.Errorf("%d bytes are pending after Close", n)
	}
}

// Keep returns without waiting for the response to be scrubbed (invariant S7), whereas a read of
// that response waits until scrubbing has finished.
func TestKeepDoesNotWaitForScrubbing(t *testing.T) {
	t.Parallel()
	b := newFixture(t, Config{})
	e, returned := newUnprotectedEffect("E"), make(chan struct{})
	b.responses.Keep(e, &operation.Contract{ResponseKeep: time.Hour}, "", 0, func() operation.Response {
		<-returned
		return operation.Response{Body: []byte("scrubbed")}
	}, false)
	close(returned)
	if kept, _ := b.readStoredResponse(e); string(kept.Response.Body) != "scrubbed" {
		t.Errorf("kept %q", kept.Response.Body)
	}
}

// Whatever bytes a response body contains, the reply fits in one NATS message and decodes to the
// original body.
func TestResponseReplyFitsInOneMessage(t *testing.T) {
	for text, encoding := range map[string]string{"a": "", `a"`: "", `"`: "base64", "\x00": "base64", "\xff": "base64"} {
		body := bytes.Repeat([]byte(text), maxReturnedBodyBytes/len(text))
		reply := storedResponse{Response: response{Body: body}}.buildReply()
		got := []byte(reply.Body)
		if reply.Encoding == "base64" {
			got, _ = base64.StdEncoding.DecodeString(reply.Body)
		}
		encoded, err := json.Marshal(reply)
		if err != nil || reply.Encoding != encoding || !bytes.Equal(got, body) || len(encoded) > 2<<20-6*maxHeaderBytes {
			t.Errorf("%q: encoding %q, %d bytes, %v", text, reply.Encoding, len(encoded), err)
		}
	}
}

func (f *fixture) newReader() Reader {
	return Reader{Store: f.Store, State: func() *aggregate.State { return f.State }, Now: func() events.Instant { return 0 }}
}

func TestResponseAccessByRole(t *testing.T) {
	t.Parallel()
	b := newFixture(t, Config{})
	b.storeResponse(newUnprotectedEffect("private"), false, "", "body")
	b.storeResponse(newUnprotectedEffect("returned"), true, "", "body")
	b.storeResponse(newUnprotectedEffect("hidden"), true, "", "body")
	for _, c := range []struct {
		caller aggregate.Caller
		id     events.EffectID
		want   wire.Code
	}{
		{rehearsal.Operator, "private", ""},
		{rehearsal.Operator, "none", wire.NoResponse},
		{rehearsal.Operator, "hidden", wire.UnknownEffect},
		{rehearsal.Producer, "private", wire.Forbidden},
		{rehearsal.Producer, "returned", ""},
		{rehearsal.Auditor, "returned", wire.Forbidden},
		{rehearsal.Approver, "returned", wire.Forbidden},
	} {
		serve := b.newReader().ServeResponse(func(context.Context, endpoint.Request) (any, *wire.Error) {
			if c.id == "hidden" {
				return nil, wire.NoSuchEffect()
			}
			return &wire.Effect{EffectID: c.id}, nil
		})
		reply, refusal := serve(t.Context(), endpoint.Request{Caller: endpoint.Caller(c.caller), Body: []byte(`{"run_id":"r","causal_id":"s"}`)})
		if c.want == "" && (refusal != nil || reply.(*wire.Response).Body != "body") || c.want != "" && (refusal == nil || refusal.Code != c.want) {
			t.Errorf("%+v: %+v, %v", c, reply, refusal)
		}
	}
}

// A sealed result can be decrypted only for the effect that it belongs to, and only by authorized
// readers. Once the effect has been shredded, the result cannot be decrypted at all (invariant S6).
func TestSealedResultOpensOnlyForItsEffect(t *testing.T) {
	t.Parallel()
	b := newFixture(t, Config{})
	withResult := strings.NewReplacer("version: 1", "version: 2", "outcome: succeeded", "outcome: succeeded, result: response.json")
	b.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(withResult.Replace(rehearsal.Letter().Text))})
	e, other := b.submitLetter("one"), b.submitLetter("other")
	seal, err := b.ResultSealer(t.Context(), e)
	if err != nil {
		t.Fatal(err)
	}
	const result = `{"tracking":"hush"}`
	ciphertext := seal(events.Raw(result))
	for _, e := range []*aggregate.Effect{e, other} {
		b.Do(b.Claim(e.ID))
		report := b.Report(e.ID, events.OutcomeSucceeded, nil)
		report.Result.Evidence.ResultSealed = ciphertext
		if d := b.Do(report); d.Refusal != nil {
			t.Fatalf("the report was refused: %v", d.Refusal)
		}
	}
	resultFor := func(c aggregate.Caller, e *aggregate.Effect) string {
		reply, _ := b.newReader().OpenResults(func(context.Context, endpoint.Request) (any, *wire.Error) {
			return b.State.View(b.State.Effect(e.ID), 0), nil
		})(t.Context(), endpoint.Request{Caller: endpoint.Caller(c)})
		return string(reply.(*wire.Effect).Result)
	}
	for caller, want := range map[aggregate.Caller]string{rehearsal.Producer: result, rehearsal.Operator: result, rehearsal.Auditor: "", rehearsal.Approver: ""} {
		if got := resultFor(caller, e); got != want {
			t.Errorf("%v reads %q", caller, got)
		}
	}
	if got := resultFor(rehearsal.Producer, other); got != "" {
		t.Errorf("the result was decrypted for another effect: %s", got)
	}
	if found, err := b.Shred(t.Context(), e, events.SystemActor, ""); !found || err != nil {
		t.Fatalf("Shred = %t, %v; want true", found, err)
	}
	if got := resultFor(rehearsal.Producer, e); got != "" {
		t.Errorf("the result was decrypted after the shred: %s", got)
	}
	if _, refusal := b.storePayload("one", "hush"); refusal != nil || !b.canOpen(e) {
		t.Fatalf("refusal = %v, want a stored payload that can be opened", refusal)
	}
	if got := resultFor(rehearsal.Producer, e); got != "" {
		t.Errorf("the result was decrypted after the same payload was stored again: %s", got)
	}
}
