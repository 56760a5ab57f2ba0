package operation

import (
	"slices"
	"strings"
	"testing"
)

const plainTransfer = `name: transfer
version: 3
input: {type: object, properties: {to: {type: string}, memo: {type: string}, amount: {type: number}}}
resource: r
exposes: [to, amount]
adapter: {kind: http, method: POST, url: "http://127.0.0.1:9/"}
`

func TestKeysAboutEarlierVersionsAreChecked(t *testing.T) {
	for _, c := range []struct {
		format     int
		line, want string
	}{
		{9, "also_accept: [1, 2]", ""},
		{9, "also_accept: [3]", "must be a version before 3"},
		{9, "also_accept: [0]", "must be between 1"},
		{9, "also_accept: 1", "must be a list"},
		{8, "also_accept: [1]", "unknown key"},
		{9, `unique: {key: "${payload.to}", since: 3}`, ""},
		{9, `unique: {key: "${payload.to}", since: 4}`, "must be between 1 and 3"},
		{8, `unique: {key: "${payload.to}", since: 3}`, "unknown key"},
	} {
		_, err := CompileIn(c.format, "f", []byte(plainTransfer+c.line+"\n"))
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s in format %d: error = %v, want %q", c.line, c.format, err, c.want)
		}
	}
}

func TestMissingSafeguardsAreNamed(t *testing.T) {
	const protected = plainTransfer + "payload: protected\n"
	for _, c := range []struct {
		newest, earlier string
		want            []string
	}{
		{plainTransfer + `unique: {key: "${payload.to}"}`, protected, nil},
		{plainTransfer + "conditions: [{when: payload.amount < 5}, {when: payload.to != 'x'}]", plainTransfer + "conditions: [{when: payload.amount  < 5}]", []string{"conditions[1]"}},
		{plainTransfer + "cost: {cents: int(payload.amount)}", plainTransfer, []string{"cost.cents"}},
		{plainTransfer + "precondition: {header: If-Match, from: precondition.etag, required: true}", plainTransfer, []string{"precondition.required"}},
		{protected, plainTransfer, []string{"payload: protected"}},
		{protected, strings.Replace(protected, "[to, amount]", "[to, memo]", 1), []string{"the protection of payload.memo"}},
	} {
		newest, err := Compile("f", []byte(c.newest))
		earlier, other := Compile("f", []byte(c.earlier))
		if err != nil || other != nil {
			t.Fatal(err, other)
		}
		if got := newest.SafeguardsMissingFrom(earlier); !slices.Equal(got, c.want) {
			t.Errorf("missing = %q, want %q, for:\n%s", got, c.want, c.newest)
		}
	}
}

func TestTightenedLimitIsAMissingSafeguard(t *testing.T) {
	const limits = "the limits of payload.memo"
	for _, c := range []struct{ newest, earlier, want string }{
		{"{enum: [a]}", "{type: string}", limits},
		{"{enum: [a]}", "{enum: [a, b]}", limits},
		{"{maximum: 5}", "{type: integer}", limits},
		{"{allOf: [{maximum: 5}]}", "{maximum: 6}", limits},
		{"{exclusiveMinimum: 0}", "{minimum: 0}", limits},
		{"{maxLength: 1}", "{enum: [ab]}", limits},
		{"{pattern: '^a'}", "{type: string}", limits},
		{"{items: {properties: {n: {maximum: 5}}}}", "{items: {properties: {n: {}}}}", limits + "[].n"},

		{"{enum: [b, a]}", "{enum: [a]}", ""},
		{"{maximum: 6, minimum: 0, minLength: 0}", "{maximum: 5, minimum: 1}", ""},
		{"{type: integer, minimum: 1}", "{type: integer, exclusiveMinimum: 0}", ""},
		{"{maxLength: 2}", "{enum: [ab]}", ""},
		{"{pattern: '^a'}", "{pattern: '^a'}", ""},
		{"{type: string}, added: {enum: [a]}", "{type: string}", ""},
		{"{$ref: '#'}", "{$ref: '#'}", ""},
	} {
		with := func(schema string) *Contract {
			return mustPropose(t, strings.Replace(plainTransfer, "memo: {type: string}", "memo: "+schema, 1))
		}
		if got := strings.Join(with(c.newest).SafeguardsMissingFrom(with(c.earlier)), ", "); got != c.want {
			t.Errorf("%s after %s: missing = %q, want %q", c.newest, c.earlier, got, c.want)
		}
	}
}

func TestFormat1MiscalculatesCostsAndRequests(t *testing.T) {
	const cents = "int(double(payload.amount) * 100.0)"
	withAdapter := func(adapter string) string { return plainTransfer[:strings.Index(plainTransfer, "adapter")] + adapter }
	http := func(more string) string { return strings.Replace(plainTransfer, `9/"}`, `9/", `+more+"}", 1) }
	for text, wrong := range map[string]string{
		plainTransfer + "cost: {cents: '" + cents + "'}":                                      "19.99",
		plainTransfer + "cost: {eighths: 'int(payload.amount / 8 * 10)'}":                     "20",
		strings.Replace(plainTransfer, "resource: r", "resource: r/${"+cents+"}", 1):          "19.99",
		http(`headers: {Amount: "${` + cents + `}"}`):                                         "19.99",
		http(`body: '{"cents": ` + cents + `}'`):                                              "19.99",
		withAdapter("adapter: {kind: file, root: /srv, path: f, content: '[" + cents + "]'}"): "19.99",
	} {
		for _, format := range []int{1, 2} {
			c, err := CompileIn(format, "f", []byte(text))
			if err != nil {
				t.Fatal(err)
			}
			for _, amount := range []string{wrong, "16"} {
				if got, want := c.Miscalculates(mustPayload(t, `{"amount":`+amount+`}`), nil), format == 1 && amount == wrong; got != want {
					t.Errorf("format %d miscalculates %s = %v, want %v, for:\n%s", format, amount, got, want, text)
				}
			}
		}
	}
}
