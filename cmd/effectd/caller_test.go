package main

import (
	"bytes"
	"net/http"
	"strings"
	"testing"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestOperatorIsToldOnlyWhatWorksForACall(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	writeFileInDir(t, b.dir, "operations/own.yaml", "{name: own, version: 1, payload: protected, adapter: {kind: caller}}")
	b.do("policy", "apply").want(t, 0)
	token := decodeJSON[map[string]any](t, b.do("user", "token", "producer", "--json"))["token"].(string)
	post := func(verb wire.Verb, body any) (x wire.Effect) {
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, b.api+"/v1/"+string(verb), bytes.NewReader(events.CanonicalOf(body)))
		r.Header = http.Header{"Authorization": {"Bearer " + token}, "Content-Type": {"application/json"}}
		reply, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer reply.Body.Close()
		if err := json.UnmarshalRead(reply.Body, &x); err != nil || reply.StatusCode != http.StatusOK {
			t.Fatalf("%s: status %d and error %v, want an effect", verb, reply.StatusCode, err)
		}
		return x
	}
	perform := func(o events.Outcome) string {
		claim := string(events.DigestOf(o))
		x := post(wire.EffectBegin, wire.BeginRequest{Operation: "own", Key: string(o), Payload: events.Raw("{}"), Claim: claim, TaskID: "shop"})
		return string(post(wire.EffectFinish, wire.FinishRequest{EffectID: x.EffectID, Claim: claim, Outcome: o, Error: "card 4242 failed"}).EffectID)
	}

	for _, args := range [][]string{{"get", perform(events.OutcomeFailed)}, {"get", perform(events.OutcomeNoEffect)}, {"attention"}, {"list", "--not-done"}} {
		r := b.do(args...)
		text := r.out + r.err
		if !strings.Contains(text, "again with the same key") || strings.Contains(text, "submit") || strings.Contains(text, "effectd retry") {
			t.Errorf("%v printed:\n%s\nwant another call as the only remedy", args, text)
		}
	}
	b.do(withEvidence("returned", "correct", perform(events.OutcomeSucceeded), "--release-key", "--yes")...).wantStderr(t, "has no business key")
	running := post(wire.EffectBegin, wire.BeginRequest{Operation: "own", Key: "k", Payload: events.Raw("{}"), Claim: string(events.DigestOf("k")), TaskID: "shop"})
	b.do("get", string(running.EffectID)).want(t, 0).wantStdout(t, "deadline").wantStderr(t, "becomes unknown", "--outcome OUTCOME")
	unknown := perform(wire.FinishUnknown)
	b.do("response", unknown).want(t, 0).wantStdout(t, "card 4242 failed")
	if log := b.do("history", unknown, "--json").want(t, 0).out; strings.Contains(log, "card 4242") {
		t.Errorf("history = %s, want it without the error's text", log)
	}
	for _, outcome := range []string{"no_effect", "failed"} {
		b.do(withEvidence("none", "settle", unknown, "--outcome", outcome)...).want(t, 1).wantStderr(t, "only if its process and all its children have ended")
	}
}

func TestCallBeforeGapHasARemedy(t *testing.T) {
	t.Parallel()
	x := wire.Effect{EffectID: "E", ByCaller: true, State: wire.StateSettled, Outcome: events.OutcomeNoEffect, Advice: wire.AdviceAskOperator}
	for why, want := range map[string]bool{"it is older than a gap in the ledger's history": true, "": false} {
		x.NotReplaceable = why
		if got := adviceHint(&x); strings.Contains(got, "new key; then run: effectd dismiss E") != want {
			t.Errorf("hint = %q, want a new key and a dismissal = %v", got, want)
		}
	}
}
