package policy

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events"
)

var (
	issuedAt      = parseInstant("2026-01-01T00:00:00Z")
	testExpiresAt = parseInstant("2026-01-01T00:10:00Z")
)

func parseInstant(s string) events.Instant {
	at, err := events.ParseInstant(s)
	if err != nil {
		panic(err)
	}
	return at
}

func expectedStatement() Statement {
	return Statement{
		V: 1, LedgerID: "01L", EffectID: "01E", BindingDigest: events.Digest(strings.Repeat("0a", 32)), Operation: "charge", Resource: "account/acct_1",
		MaxCost: events.Amounts{"usd_cents": 1500}, ExpiresAt: testExpiresAt, Decision: DecisionApprove, Approver: "main/approver", IssuedAt: issuedAt,
	}
}

// testKey returns a user key pair that is derived deterministically from the given letter.
func testKey(t testing.TB, letter byte) (seed []byte, public string) {
	t.Helper()
	pair, err := nkeys.CreatePairWithRand(nkeys.PrefixByteUser, strings.NewReader(strings.Repeat(string(letter), 32)))
	if err != nil {
		t.Fatal(err)
	}
	seed, err = pair.Seed()
	if err != nil {
		t.Fatal(err)
	}
	public, err = pair.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return seed, public
}

func signWithTestKey(t testing.TB, letter byte, text string) Signed {
	t.Helper()
	seed, _ := testKey(t, letter)
	s, err := Sign(seed, text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestVerifyAcceptsValidStatement(t *testing.T) {
	_, public := testKey(t, 'a')
	want := expectedStatement()
	s := signWithTestKey(t, 'a', want.Text())
	if s.PublicKey != public {
		t.Fatalf("signed with %s", s.PublicKey)
	}
	want.IssuedAt = testExpiresAt // the time at which the statement is verified
	got, err := Verify(s, Keys{Public: public}, want, issuedAt)
	if err != nil || got.SHA256() != expectedStatement().SHA256() || got.IssuedAt != issuedAt {
		t.Errorf("got %+v, %v", got, err)
	}
	const text = `{"approver":"main/approver","binding_digest":"0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a","decision":"approve",` +
		`"effect_id":"01E","expires_at":"2026-01-01T00:10:00Z","issued_at":"2026-01-01T00:00:00Z","ledger_id":"01L","max_cost":{"usd_cents":1500},` +
		`"operation":"charge","resource":"account/acct_1","v":1}`
	if expectedStatement().Text() != text {
		t.Errorf("text %s", expectedStatement().Text())
	}
	free := expectedStatement()
	free.MaxCost = nil
	if got, err := Verify(signWithTestKey(t, 'a', free.Text()), Keys{Public: public}, free, issuedAt); err != nil || len(got.MaxCost) != 0 {
		t.Errorf("without cost: %+v, %v", got, err)
	}
}

// A statement is rejected if any of its fields differs from the expected value (invariant P5).
func TestForgedStatementFieldsAreRejected(t *testing.T) {
	_, public := testKey(t, 'a')
	forged := map[string]func(*Statement){
		"v":              func(s *Statement) { s.V = 2 },
		"ledger_id":      func(s *Statement) { s.LedgerID = "01M" },
		"effect_id":      func(s *Statement) { s.EffectID = "01F" },
		"binding_digest": func(s *Statement) { s.BindingDigest = events.ZeroDigest },
		"operation":      func(s *Statement) { s.Operation = "refund" },
		"resource":       func(s *Statement) { s.Resource = "account/acct_2" },
		"max_cost":       func(s *Statement) { s.MaxCost = events.Amounts{"usd_cents": 1501} },
		"expires_at":     func(s *Statement) { s.ExpiresAt++ },
		"decision":       func(s *Statement) { s.Decision = DecisionDeny },
		"approver":       func(s *Statement) { s.Approver = "main/other" },
		"issued_at":      func(s *Statement) { s.IssuedAt = issuedAt + maxClockSkew + 1 },
	}
	for field, forge := range forged {
		s := expectedStatement()
		forge(&s)
		_, err := Verify(signWithTestKey(t, 'a', s.Text()), Keys{Public: public}, expectedStatement(), issuedAt)
		if err == nil || err.Error() != "the statement does not match this effect in these fields: "+field {
			t.Errorf("%s: %v", field, err)
		}
	}
	more := []func(*Statement){
		func(s *Statement) { s.MaxCost = nil },
		func(s *Statement) { s.MaxCost = events.Amounts{"usd_cents": 1500, "calls": 0} },
		func(s *Statement) { s.MaxCost = events.Amounts{"calls": 1500} },
		func(s *Statement) { s.IssuedAt = 0 },
		// The statement was issued before the effect was prepared.
		func(s *Statement) { s.IssuedAt = issuedAt - maxClockSkew - 1 },
	}
	for i, forge := range more {
		s := expectedStatement()
		forge(&s)
		if _, err := Verify(signWithTestKey(t, 'a', s.Text()), Keys{Public: public}, expectedStatement(), issuedAt); err == nil {
			t.Errorf("forgery %d is accepted", i)
		}
	}
	odd := expectedStatement()
	odd.Decision = "maybe"
	if _, err := Verify(signWithTestKey(t, 'a', odd.Text()), Keys{Public: public}, odd, issuedAt); err == nil {
		t.Error("an invalid decision is accepted")
	}
}

// A statement is accepted even if the signer's clock is up to a minute fast or slow.
func TestClockSkewIsTolerated(t *testing.T) {
	_, public := testKey(t, 'a')
	for _, off := range []events.Instant{-maxClockSkew, maxClockSkew} {
		s := expectedStatement()
		s.IssuedAt += off
		if _, err := Verify(signWithTestKey(t, 'a', s.Text()), Keys{Public: public}, expectedStatement(), issuedAt); err != nil {
			t.Errorf("off by %d s: %v", off/1e9, err)
		}
	}
}

// A statement is accepted only if its text is in canonical form (invariant P5).
func TestNonCanonicalStatementsAreRejected(t *testing.T) {
	_, public := testKey(t, 'a')
	text := expectedStatement().Text()
	for name, forged := range map[string]string{
		"space":           strings.Replace(text, `:`, `: `, 1),
		"newline":         text + "\n",
		"two":             text + text,
		"order":           `{"v":1,` + strings.Replace(text[1:], `,"v":1`, "", 1),
		"unknown member":  strings.Replace(text, `,"v":1`, `,"v":1,"w":1`, 1),
		"no member":       strings.Replace(text, `"decision":"approve",`, "", 1),
		"duplicate":       strings.Replace(text, `"v":1`, `"v":1,"v":1`, 1),
		"case":            strings.Replace(text, `"decision"`, `"Decision"`, 1),
		"escape":          strings.Replace(text, `"approve"`, `"\u0061pprove"`, 1),
		"number":          strings.Replace(text, `"v":1`, `"v":1.0`, 1),
		"text for number": strings.Replace(text, `1500`, `"1500"`, 1),
		"null":            strings.Replace(text, `{"usd_cents":1500}`, `null`, 1),
		"time":            strings.Replace(text, `00:10:00Z`, `00:10:00.0Z`, 1),
		"zone":            strings.Replace(text, `T00:10:00Z`, `T01:10:00+01:00`, 1),
		"empty":           "",
		"list":            "[" + text + "]",
		"huge":            `{"` + strings.Repeat("a", maxStatementBytes) + `":1}`,
	} {
		if _, err := Verify(signWithTestKey(t, 'a', forged), Keys{Public: public}, expectedStatement(), issuedAt); err == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}

// A signature is accepted only if it was made with the registered key, covers the exact text of the
// statement, and is canonically encoded (invariant P5).
func TestForgedSignaturesAreRejected(t *testing.T) {
	_, public := testKey(t, 'a')
	_, other := testKey(t, 'b')
	good := signWithTestKey(t, 'a', expectedStatement().Text())
	raw, _ := base64.StdEncoding.DecodeString(good.Signature)
	flipped := append([]byte{}, raw...)
	flipped[0] ^= 1
	for name, s := range map[string]Signed{
		"other key":         signWithTestKey(t, 'b', expectedStatement().Text()),
		"other key claimed": {Statement: good.Statement, Signature: good.Signature, PublicKey: other},
		"other statement":   {Statement: strings.Replace(good.Statement, "acct_1", "acct_2", 1), Signature: good.Signature, PublicKey: public},
		"flipped":           {Statement: good.Statement, Signature: base64.StdEncoding.EncodeToString(flipped), PublicKey: public},
		"short":             {Statement: good.Statement, Signature: base64.StdEncoding.EncodeToString(raw[:63]), PublicKey: public},
		"none":              {Statement: good.Statement, Signature: "", PublicKey: public},
		"url base64":        {Statement: good.Statement, Signature: base64.URLEncoding.EncodeToString(raw), PublicKey: public},
		"unpadded":          {Statement: good.Statement, Signature: strings.TrimRight(good.Signature, "="), PublicKey: public},
		"line break":        {Statement: good.Statement, Signature: good.Signature[:10] + "\n" + good.Signature[10:], PublicKey: public},
		"hex":               {Statement: good.Statement, Signature: "00", PublicKey: public},
		"no key":            {Statement: good.Statement, Signature: good.Signature},
		"digest echoed":     {Statement: good.Statement, Signature: string(expectedStatement().SHA256()), PublicKey: public},
	} {
		if name == "url base64" && s.Signature == good.Signature {
			t.Fatal("choose a signature that has + or / in it")
		}
		if _, err := Verify(s, Keys{Public: public}, expectedStatement(), issuedAt); err == nil {
			t.Errorf("%s is accepted", name)
		}
	}
	for _, registered := range []string{"", other, "UABC", strings.ToLower(public)} {
		s := good
		s.PublicKey = registered
		if _, err := Verify(s, Keys{Public: registered}, expectedStatement(), issuedAt); err == nil {
			t.Errorf("accepted for the registered key %q", registered)
		}
	}
}

func TestSignRejectsNonUserSeeds(t *testing.T) {
	account, err := nkeys.CreateAccount()
	if err != nil {
		t.Fatal(err)
	}
	seed, _ := account.Seed()
	for _, seed := range [][]byte{nil, []byte("SU"), seed} {
		if _, err := Sign(seed, "x"); err == nil {
			t.Errorf("signed with %.2s…", seed)
		}
	}
}

func TestVerifySettlementRejectsForgeries(t *testing.T) {
	_, public := testKey(t, 'o')
	want := Settlement{V: 1, LedgerID: "01L", EffectID: "01E", BindingDigest: events.Digest(strings.Repeat("0a", 32)), Outcome: events.OutcomeNoEffect,
		EvidenceSHA256: events.Digest(strings.Repeat("0b", 32)), Operator: "main/operator", IssuedAt: issuedAt}
	if _, err := VerifySettlement(signWithTestKey(t, 'o', want.Text()), Keys{Public: public}, want); err != nil {
		t.Fatal(err)
	}
	for field, forge := range map[string]func(*Settlement){
		"v":               func(s *Settlement) { s.V = 2 },
		"ledger_id":       func(s *Settlement) { s.LedgerID = "01M" },
		"effect_id":       func(s *Settlement) { s.EffectID = "01F" },
		"binding_digest":  func(s *Settlement) { s.BindingDigest = events.ZeroDigest },
		"outcome":         func(s *Settlement) { s.Outcome = events.OutcomeSucceeded },
		"evidence_sha256": func(s *Settlement) { s.EvidenceSHA256 = events.ZeroDigest },
		"operator":        func(s *Settlement) { s.Operator = "main/other" },
		"issued_at":       func(s *Settlement) { s.IssuedAt += 2 * maxClockSkew },
	} {
		s := want
		forge(&s)
		if _, err := VerifySettlement(signWithTestKey(t, 'o', s.Text()), Keys{Public: public}, want); err == nil || err.Error() != "the statement does not match this effect in these fields: "+field {
			t.Errorf("%s: %v", field, err)
		}
	}
	// Approvals and settlements are not interchangeable.
	if _, err := VerifySettlement(signWithTestKey(t, 'o', expectedStatement().Text()), Keys{Public: public}, want); err == nil {
		t.Error("an approval is accepted as a settlement")
	}
	if _, err := Verify(signWithTestKey(t, 'o', want.Text()), Keys{Public: public}, expectedStatement(), issuedAt); err == nil {
		t.Error("a settlement is accepted as an approval")
	}
	if _, err := ParseSettlement(want.Text() + " "); err == nil {
		t.Error("a non-canonical settlement is accepted")
	}
}

func FuzzParseStatement(f *testing.F) {
	f.Add(expectedStatement().Text())
	f.Add(`{"v":1}`)
	f.Fuzz(func(t *testing.T, text string) {
		s, err := ParseStatement(text)
		if err == nil && s.Text() != text {
			t.Fatalf("P5: %q is parsed as %q", text, s.Text())
		}
	})
}

// A signature covers one text, so no other text may be read as the same correction (invariant P5).
func FuzzParseCorrection(f *testing.F) {
	f.Add(Correction{V: 1, Cost: events.Amounts{"usd_cents": 5}, Number: 1, JobFinished: true, IssuedAt: issuedAt, Nonce: "n"}.Text())
	f.Add(strings.Replace(Correction{V: 1}.Text(), `"ledger_id"`, `"job_finished":false,"ledger_id"`, 1))
	f.Fuzz(func(t *testing.T, text string) {
		if c, err := ParseCorrection(text); err == nil && c.Text() != text {
			t.Errorf("%q is parsed as %q", text, c.Text())
		}
	})
}

func BenchmarkVerify(b *testing.B) {
	_, public := testKey(b, 'a')
	s := signWithTestKey(b, 'a', expectedStatement().Text())
	for b.Loop() {
		if _, err := Verify(s, Keys{Public: public}, expectedStatement(), issuedAt); err != nil {
			b.Fatal(err)
		}
	}
}
