package policy

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/operation"
)

// lookalikes are strings that are displayed exactly like acct_1.
var lookalikes = []string{"acct_1\ufe0f", "acct_1\u034f", "acct_1\u3164", "acct_1\u2800", "ac\u200bct_1", "\u2060acct_1", "acct\u00ad_1", "acct_1\U000e0041", "acct_1\u115f", "acct\u202e_1\u202c", "acct_1\x00"}

// Legible escapes invisible and ambiguous characters, so that different strings do not look the
// same.
func TestLegible(t *testing.T) {
	for text, want := range map[string]string{
		"account/acct_1": "account/acct_1", "Müller → 5 € 日本 ✓ …": "Müller → 5 € 日本 ✓ …", "Mu\u0308ller": `Mu\u{308}ller`, "\u212b": `\u{212b}`, "\u1100\u1161": `\u{1100}\u{1161}`,
		"a\u00a0b": `a\u{a0}b`, "a\u2003b": `a\u{2003}b`, "a\tb\n\x1b[1m": `a\u{9}b\u{a}\u{1b}[1m`, "a\x7f\u0085": `a\u{7f}\u{85}`, "\ue000": `\u{e000}`, "a\xffb": "a\ufffdb", "": "", "q\u0307\u0323": `q\u{307}\u{323}`,
		"नमस्ते": "नमस्ते", "ابت": "ابت",
	} {
		if got := Legible(text); got != want || Legible(got) != got {
			t.Errorf("%+q: got %s, want %s", text, got, want)
		}
	}
	for _, text := range lookalikes {
		if got := Legible(text); !strings.Contains(got, `\u{`) || !isPrintableASCII(got) {
			t.Errorf("%+q is shown as %q", text, got)
		}
	}
}

// A lookalike string cannot be used to bypass a `forbid` or to satisfy a `permit`, whether the
// string appears in the policy, the payload or the target (invariant P8).
func TestLookalikeStrings(t *testing.T) {
	decide := func(policy, account string) bool {
		return mustParse(t, policy).Decide(newRequest(func(r *Request) {
			r.Context.Payload["account"] = account
			r.Context.Target = "account/" + strings.NewReplacer("\u200b", "%E2%80%8B", "\u00ad", "%C2%AD", "\x00", "%00").Replace(account)
		})).Allow
	}
	conditions := []string{`context.payload.account == "NAME"`, `["x", "NAME"].contains(context.payload.account)`, `context.payload.account like "NAM*"`, `context.target == "account/NAME"`,
		`context.target like "*/NAME"`}
	check := func(name, account string, same bool) {
		t.Helper()
		for _, c := range conditions {
			c = strings.NewReplacer("NAME", name, "NAM*", name+"*").Replace(c)
			if decide(forbidWhenPrefix+c+" };", account) {
				t.Errorf("forbid %+q allows %+q", c, account)
			}
			if decide(allowAll+"forbid (principal, action, resource) when { !("+c+") };", account) != same {
				t.Errorf("forbid all but %+q: %+q, want %t", c, account, same)
			}
			if decide("permit (principal, action, resource) when { "+c+" };", account) != same {
				t.Errorf("permit %+q: %+q, want %t", c, account, same)
			}
		}
	}
	for _, account := range lookalikes[:len(lookalikes)-1] {
		c := conditions[2]
		conditions[2] = conditions[0] // the pattern's wildcard would match the extra characters
		check("acct_1", account, false)
		conditions[2] = c
	}
	check("Müller", "Müller", true)
	conditions[2] = conditions[0]
	check("Müller", "Mu\u0308ller", false)
	check("Mu\u0308ller", "Müller", false)
	// These names differ only in whitespace, so a service might treat them as the same account.
	for _, account := range []string{"acct 1 ", " acct 1", "acct  1", "acct 1\n", "\tacct\u00a01"} {
		for _, c := range []string{`context.payload.account == "acct 1"`, `["x", "acct 1"].contains(context.payload.account)`, `context.payload.account like "acct 1"`} {
			if decide(forbidWhenPrefix+c+" };", account) || decide("permit (principal, action, resource) when { "+c+" };", account) {
				t.Errorf("%s allows %q", c, account)
			}
		}
	}
	for _, like := range []string{"* 1", "acct *", "* *"} {
		if decide(forbidWhenPrefix+`context.payload.account like "`+like+`" };`, "acct 1") || !decide("permit (principal, action, resource) when { context.payload.account like \""+like+"\" };", "acct 1") {
			t.Errorf("like %q does not match acct 1", like)
		}
	}
	if !decide(forbidWhenPrefix+`context.payload.account == "Müller" };`, "Muller") {
		t.Error("a different name is forbidden")
	}
}

// Warnings reports constructs in a valid policy that may not do what the author intends.
func TestWarnings(t *testing.T) {
	c, err := operation.Propose("charge.yaml", []byte(`name: charge
version: 1
input: {type: object, required: [amount], additionalProperties: false, properties: {account: {type: string}, amount: {type: number}, memo: {type: string}, hidden: {}}}
resource: charge
exposes: [account, amount, memo]
adapter: {kind: nats}
`))
	if err != nil {
		t.Fatal(err)
	}
	known := []Operation{{Name: "charge", Exposes: c.Exposes}, {Name: "mail", Exposes: []string{"hidden", "to"}}}
	mail, err := operation.Propose("mail.yaml", []byte(`{name: mail, version: 1, input: {type: object, required: [to], additionalProperties: false, properties: {to: {}, hidden: {}}}, resource: mail, exposes: [to, hidden], adapter: {kind: nats}}`))
	if err != nil {
		t.Fatal(err)
	}
	for condition, want := range map[string]string{
		`context.payload.amount > 5`: "", `context.payload has memo && context.payload.memo == "x"`: "", `context.target == "Müller"`: "",
		`context.payload.memo == "x"`:                                "x cannot be evaluated for charge when the field memo is absent",
		`context.payload has account && context.payload.account > 5`: "account is of type string, but the > operator only compares numbers",
		`context.payload has to && context.payload.hidden == 1`:      "x cannot be evaluated for charge because the operation does not expose the field hidden",
		`context.target == "Mu` + "\u0308" + `ller"`:                 `"Mu\u{308}ller", which is not in composed form (Unicode NFC)`,
		`context.payload.amount == "5"`:                              `x compares amount (of type number) with a string, so the two values are never equal for operation charge`,
		`["1", "5"].contains(context.payload.amount)`:                `x compares amount (of type number) with a string`,
		`context.payload has memo && 5 != context.payload.memo`:      `x compares memo (of type string) with a number`,
		`context.payload.amount == 5`:                                "",
		`context.target like "*Mu` + "\u0308" + `ller"`:              `not in composed form (Unicode NFC)`,
		`context.target == "a\u{200b}"`:                              `which has invisible characters`,
	} {
		p, err := Parse([]byte(forbidWhenPrefix+condition+" };"), known)
		if err != nil {
			t.Fatal(err)
		}
		got := p.Warnings(known, []Payload{c, mail})
		if (want == "") != (len(got) == 0) || !strings.Contains(got.Error(), want) {
			t.Errorf("%s: %v, want %s", condition, got, want)
		}
	}
}

func TestIneffectiveRules(t *testing.T) {
	var known []Operation
	var payloads []Payload
	for name, id := range map[string]string{"charge": "string", "mail": "integer"} {
		c, err := operation.Propose(name+".yaml", []byte(`{name: `+name+`, version: 1, resource: x, exposes: [id, amount], adapter: {kind: nats},
  input: {type: object, additionalProperties: false, properties: {id: {type: `+id+`}, amount: {type: integer}}}}`))
		if err != nil {
			t.Fatal(err)
		}
		known, payloads = append(known, Operation{Name: c.Name, Exposes: c.Exposes}), append(payloads, c)
	}
	for text, want := range map[string]string{
		`forbid (principal, action, resource) when { context.payload.amount == "5" };`:                  "write the constant as a value of type integer",
		`forbid (principal, action, resource) when { context.payload.amount == 5 };`:                    "",
		`forbid (principal, action, resource) when { context.payload.id == 5 };`:                        "",
		`forbid (principal, action, resource == Operation::"charge") when { context.payload.id == 5 };`: "of type string",
		`@quorum("2") forbid (principal, action, resource);`:                                            "use @approvals",
		`@owner("ana") forbid (principal, action, resource);`:                                           "",
	} {
		p, err := Parse([]byte(text), nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := p.IneffectiveRules(known, payloads); want == "" && len(got) > 0 || want != "" && (len(got) != 1 || !strings.Contains(got[0].Says, want)) {
			t.Errorf("faults of %s = %v, want %q", text, got, want)
		}
	}
}
