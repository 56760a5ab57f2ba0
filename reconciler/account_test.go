package reconciler

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// Without a fingerprint of the query's secrets, absence proves nothing (invariant R12).
func TestAccountDoubt(t *testing.T) {
	key, held := []byte("key"), operation.Held{"TOKEN": "a", "SEND": "b"}
	sendWith := func(name string) string {
		return strings.NewReplacer("[TOKEN]", "[TOKEN, SEND]", "method: POST,", `method: POST, headers: {Key: "${secret.`+name+`}"},`).Replace(queryContract)
	}
	shared, separate := rehearsal.Contract(sendWith("TOKEN")), rehearsal.Contract(sendWith("SEND"))
	renewed := rehearsal.Contract(sendWith("SEND") + "credential_identity: shop\n")
	claim := func(d events.Digest) *aggregate.Claim {
		return &aggregate.Claim{Dispatched: events.Dispatched{CredentialSHA256: d}}
	}
	sent := func(c *operation.Contract) events.Digest { return c.Fingerprint(key, held.Value) }
	permit := &events.Permit{CredentialSHA256: sent(separate), QueryCredentialSHA256: separate.QueryFingerprint(key, held.Value)}
	r := New(Config{CredentialKey: key}, nil, nil)
	for name, tc := range map[string]struct {
		contract *operation.Contract
		effect   aggregate.Effect
		want     string
	}{
		"format 1":                    {separate, aggregate.Effect{Claim: claim(separate.Credential(held.Value))}, ""},
		"format 3, one secret":        {shared, aggregate.Effect{Claim: claim(sent(shared))}, ""},
		"format 3, two secrets":       {separate, aggregate.Effect{Claim: claim(sent(separate)), Permit: &events.Permit{}}, secretsUnrecorded},
		"format 4":                    {separate, aggregate.Effect{Claim: claim(sent(separate)), Permit: permit}, ""},
		"another send secret":         {separate, aggregate.Effect{Claim: claim(events.ZeroDigest), Permit: permit}, secretsChanged},
		"an identity":                 {renewed, aggregate.Effect{Claim: claim(sent(renewed))}, ""},
		"lost claim":                  {separate, aggregate.Effect{Permit: permit}, ""},
		"lost claim, replaced secret": {separate, aggregate.Effect{Permit: &events.Permit{QueryCredentialSHA256: events.ZeroDigest}}, secretsChanged},
		"lost permit":                 {shared, aggregate.Effect{}, secretsUnrecorded},
		"lost permit, an identity":    {renewed, aggregate.Effect{}, ""},
	} {
		if got := r.findAccountDoubt(&tc.effect, tc.contract, held); got != tc.want {
			t.Errorf("%s: doubt = %q, want %q", name, got, tc.want)
		}
	}
}

func TestStatus404FromAnotherAccountProvesNoOutcome(t *testing.T) {
	for _, outcome := range []string{"failed", "succeeded"} {
		b := newFixtureWithContract(t, strings.Replace(queryContract, "- {when: response.status == 404,",
			"- {when: response.status == 404, outcome: "+outcome+"}\n    - {when: response.status == 410,", 1), events.MethodQuery)
		b.secret = "another"
		b.respondWith(404, `{}`)
		assertInconclusive(t, b.runAttempt(t))
	}
}
