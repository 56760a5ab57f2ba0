package operation

import (
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
)

const (
	reconcileQueryYAML = "reconcile:\n  query: {url: 'https://api.example/q?k=${idempotency_key}'}\n  rules: [{when: 'true', not_found: true}]\n"
	execContractPrefix = "name: job\nversion: 1\ninput: {type: object}\nresource: job\nadapter:\n  kind: exec\n  argv: [/bin/job]\n" +
		"  sha256: '" + string(events.ZeroDigest) + "'\n"
)

// Each invalid setting produces exactly one error, which points to the line of that setting
// (invariant O2).
func TestInvalidSettings(t *testing.T) {
	const secrets = "secrets: [A, B]\n"
	oauth := func(more string) string {
		return "auth: {kind: oauth2, token_url: 'https://id.example/t', client_id: c, client_secret: A, " + more + "}"
	}
	webhook := func(verify, subject, rule string) string {
		return "webhook: {verify: {secret: A, " + verify + "}, " + subject + ", rules: [{when: 'true', " + rule + "}]}\n" + secrets
	}
	const stripe, byKey = "scheme: stripe", "key: request.json.key"
	for _, tc := range []struct{ adapter, more, want string }{
		{"", webhook(stripe, byKey, "outcome: no_effect"), "9 webhook.rules[0].outcome: cannot be no_effect"},
		{"", webhook(stripe, byKey, "outcome: failed"), "9 webhook.rules[0].outcome: \"failed\" requires"},
		{"", webhook(stripe, byKey, "outcome: succeeded, provider_ref: response.json.id"), "9 webhook.rules[0].provider_ref: CEL"},
		{"", webhook(stripe, "key: payload.id", "outcome: succeeded"), "9 webhook.key: CEL"},
		{"", webhook(stripe, byKey+", provider_ref: request.text", "outcome: succeeded"), "9 webhook.provider_ref: cannot be combined"},
		{"", webhook("scheme: hmac_sha256", byKey, "outcome: succeeded"), "9 webhook.verify.header: missing"},
		{"", webhook(stripe+", prefix: x", byKey, "outcome: succeeded"), "9 webhook.verify.prefix: this setting is allowed only"},
		{"encoding: xml", "", "9 adapter.encoding: must be one of json, form, raw"},
		{"encoding: raw", "", "9 adapter.encoding: raw encoding requires a body"},
		{"encoding: raw\nbody: '[1]'", "", "10 adapter.body: CEL: the result has type list"},
		{"form_lists: repeat", "", "9 adapter.form_lists: this setting requires \"encoding: form"},
		{"encoding: form\nform_lists: comma", "", "10 adapter.form_lists: must be one of"},
		{"auth: {kind: digest, user: A}", secrets, "9 adapter.auth.kind: must be one of basic, oauth2, aws_sigv4"},
		{"auth: basic", "", "9 adapter.auth: must be a mapping"},
		{"auth: {user: A}", secrets, "9 adapter.auth.kind: missing"},
		{"auth:\n  kind: basic\n  user: A\n  password: hunter2", secrets, "12 adapter.auth.password: must be the name of a secret"},
		{"auth: {kind: basic, user: UNLISTED, password: B}", secrets, "9 adapter.auth.user: must be the name of a secret"},
		{"auth: {kind: basic, user: sk_live_1}", secrets, "9 adapter.auth.user: must be the name of a secret"},
		{"auth: {kind: basic, user: 'a:b', password: B}", secrets, "9 adapter.auth.user: a user name cannot"},
		{"auth: {kind: basic, user: A, region: x}", secrets, "9 adapter.auth.region: unknown key"},
		{"auth: {kind: basic, user: A}\nheaders: {authorization: x}", secrets, "10 adapter.headers.authorization: this header is already set"},
		{"auth: {kind: oauth2, client_id: c, client_secret: A}", secrets, "9 adapter.auth.token_url: missing"},
		{"auth: {kind: oauth2, token_url: 'https://u:p@id.example/', client_id: c, client_secret: A}", secrets, "9 adapter.auth.token_url: credentials"},
		{"auth: {kind: oauth2, token_url: 'https://id.example/${payload.a}', client_id: c, client_secret: A}", secrets, "9 adapter.auth.token_url: this value is used literally"},
		{oauth("grant: password"), secrets, "9 adapter.auth.grant: must be one of"},
		{oauth("scopes: ['a b']"), secrets, "9 adapter.auth.scopes[0]: must be a single OAuth scope"},
		{oauth("params: {scope: a}"), secrets, "9 adapter.auth.params.scope: this OAuth parameter is reserved"},
		{oauth("header: Host"), secrets, "9 adapter.auth.header: header Host cannot be set, because it is reserved"},
		{oauth("header: Idempotency-Key"), secrets, "9 adapter.auth: cannot set the header Idempotency-Key"},
		{oauth(""), secrets + "precondition: {header: Authorization, from: precondition.a}", "9 adapter.auth: cannot set the header Authorization"},
		{"auth: {kind: oauth2, grant: jwt_bearer, token_url: 'https://id.example/', issuer: a}", "", "9 adapter.auth.key: missing"},
		{"auth: {kind: aws_sigv4, service: s3, access_key_id: A, secret_access_key: B}", secrets, "9 adapter.auth.region: missing"},
		{"auth: {kind: aws_sigv4, service: s3/x, region: r, access_key_id: A, secret_access_key: B}", secrets, "9 adapter.auth.service: must be a literal"},
		{"tls: {cert: A}", secrets, "9 adapter.tls.key: missing"},
		{"tls: {key: A}", secrets, "9 adapter.tls.cert: missing"},
		{"tls: {ca: /etc/ca.pem}", "", "9 adapter.tls.ca: must be the name of a secret"},
		{"tls: {}", "", "9 adapter.tls: must set a CA certificate (\"ca\")"},
		{"proxy: socks5://p:1080", "", "9 adapter.proxy: must be a literal"},
		{"proxy: http://p:3128/path", "", "9 adapter.proxy: must be a literal"},
		{"proxy: http://u:hunter2@p", "", "9 adapter.proxy: credentials"},
		{"proxy_auth: A", secrets, "9 adapter.proxy_auth: requires"},
		{"keep_alive: true", "", "9 adapter.keep_alive: must be a duration"},
		{"keep_alive: 1h", "", "9 adapter.keep_alive: must be between 0s and"},
		{"secrets_in: env", "", "9 adapter.secrets_in: unknown key"},
		{"", "rate: 25", "9 rate: must be a whole number"},
		{"", "rate: 0/s", "9 rate: must be a whole number"},
		{"", "rate: 0.5/s", "9 rate: must be a whole number"},
		{"", "rate: 5/d", "9 rate: must be a whole number"},
		{"", "per_resource:", "9 per_resource: must be a mapping"},
		{"", "per_resource: 1/s", "9 per_resource: must be a mapping"},
		{"", "per_resource:\n  rate: 1", "10 per_resource.rate: must be a whole number"},
		{"", "per_resource:\n  rate: 1/s\n  concurrency: 0", "11 per_resource.concurrency: must be"},
		{"", "per_resource: {burst: 1}", "9 per_resource.burst: unknown key"},
		{"", "hold_after: 0", "9 hold_after: must be"},
		{"", "hold_after: -1", "9 hold_after: must be"},
		{"", "hold_after: 1001", "9 hold_after: must be"},
		{"", "hold_after: 2.5", "9 hold_after: "},
		{"", "hold_after: 5s", "9 hold_after: must be"},
		{"", "hold_after:", "9 hold_after: must be"},
		{"", "read_only: true\nhold_after: 5\ncost: {}", "9 read_only: cannot be combined with \"hold_after\""},
		{"", "on_unreachable: retry", "9 on_unreachable: must be one of fail, wait"},
		{"", "response_keep: -1s", "9 response_keep: must be between 0s and"},
		{"", "response_keep: 0\nreturn_response: true", "10 return_response: this setting requires \"response_keep\""},
		{"", "outcomes: [{when: 'true', outcome: failed, retry: true}]", "9 outcomes[0].retry: requires \"outcome: no_effect"},
		{"", "outcomes: [{when: 'true', outcome: failed, result: secret.A}]\n" + secrets, "9 outcomes[0].result: secrets can only be used"},
		{"", strings.Replace(reconcileQueryYAML, "not_found: true", "not_found: true, result: '1'", 1), "11 reconcile.rules[0].result: a not_found rule"},
		{"", strings.Replace(reconcileQueryYAML, "{url", "{next: '1', url", 1), "10 reconcile.query.next: CEL: the result has type int"},
		{"", strings.Replace(reconcileQueryYAML, "{url", "{keep_alive: 1s, url", 1), "10 reconcile.query.keep_alive: unknown key"},
		{"", strings.Replace(reconcileQueryYAML, "{url: 'https", "{tls: {ca: A}, url: 'http", 1) + secrets, "10 reconcile.query.tls: TLS settings have no effect"},
		{"", "keep_trying: true", "9 keep_trying: requires \"expires\""},
		{"", "expires: 1h\nkeep_trying: 3", "10 keep_trying: must be"},
		{"", "expires: 1h\nkeep_tryng: true", "10 keep_tryng: unknown key"},
		{"", "expected: true", "9 expected: unknown key"},
		{"", "outcomes: [{when: 'true', outcome: failed, expect: true}]", "9 outcomes[0].expect: unknown key"},
		{"", "outcomes:\n- when: 'true'\n  outcome: succeeded\n  expected: true", "12 outcomes[0].expected: requires \"outcome: failed"},
		{"", "outcomes: [{when: 'true', outcome: partial, expected: true}]", "9 outcomes[0].expected: requires \"outcome: failed"},
		{"", "outcomes: [{when: 'true', outcome: no_effect, retry: true, expected: true}]", "9 outcomes[0].expected: cannot be combined"},
		{"", strings.Replace(reconcileQueryYAML, "not_found: true", "not_found: true, expected: true", 1), "11 reconcile.rules[0].expected: a not_found rule"},
		{"", "reconcile: {auto_for: 1h}", "9 reconcile.auto_for: this setting requires a query"},
		{"", "idempotency: {mismatch: ignored}", "9 idempotency.mismatch: must be one of"},
		{"", "idempotency: {mismatch: replayed, mismatch_rejected: true}", "9 idempotency.mismatch_rejected: conflicts with"},
		{"", "precondition: {from: precondition.rv}", "9 precondition.header: missing"},
		{"body: '[1].map(precondition, precondition)'", "precondition: {from: precondition.rv}", "10 precondition.header: missing"},
		{"body: references.charge.provider_ref", "", "9 adapter.body: references.charge: the input schema does not have a field with this name"},
		{"body: references", "", "9 adapter.body: a reference must have the form references.MEMBER"},
		{"body: secret.?A", secrets, "9 adapter.body: a secret must be referenced as secret.NAME"},
	} {
		t.Run(tc.want, func(t *testing.T) {
			text := postContract(tc.adapter, tc.more)
			assertCompileError(t, text, tc.want)
			if message := requireSingleCompileError(t, text).Message; strings.Contains(message, "hunter2") || strings.Contains(message, "sk_live") {
				t.Errorf("the message repeats a credential: %s", message)
			}
		})
	}
	assertCompileError(t, execContractPrefix+"  secrets_in: argv\n", "9 adapter.secrets_in: must be one of env")
	assertCompileError(t, execContractPrefix+"  secrets_in: env\nsecrets: [EFFECTD_EFFECT_ID]", "10 secrets[0]: PATH, LANG and names that start with EFFECTD_")
	assertCompileError(t, execContractPrefix+"on_unreachable: wait\n", "9 on_unreachable: \"wait\" requires the http, mcp or nats adapter")
	assertCompileError(t, execContractPrefix+"expires: 1h\nkeep_trying: true\nread_only: true\ncost: {}\n", "11 read_only: cannot be combined with \"keep_trying")
	// Invariant O4 also applies to fields that are accessed with CEL's optional syntax.
	assertCompileError(t, strings.Replace(postContract("", ""), "/ping\n", "/${payload.?a.orValue('x')}\n", 1), "8 adapter.url: payload.a is used here, so it must be listed in")
}

// Settings that were introduced in log format 3 require that format, and MinFormat reports this
// (invariant O11).
func TestNewerSettingsRequireLogFormat3(t *testing.T) {
	for _, text := range []string{
		postContract("encoding: json", ""),
		postContract("auth: {kind: basic, user: A}", "secrets: [A]"),
		postContract("tls: {ca: A}", "secrets: [A]"),
		postContract("proxy: http://p", ""),
		postContract("keep_alive: 1s", ""),
		postContract("body: payload.?a", ""),
		postContract("body: base64.encode(b'a')", ""),
		postContract(`body: 'true ? "a" : null'`, ""),
		postContract("body: precondition.a", "precondition: {from: precondition.a}"),
		strings.Replace(postContract("", ""), "/ping\n", "/${precondition.a}\n", 1),
		postContract("", "rate: 1/s"),
		postContract("", "on_unreachable: fail"),
		postContract("", "response_keep: 1h"),
		postContract("", "return_response: false"),
		postContract("", "expires: 1d"),
		postContract("", "idempotency: {format: '${uuid4}'}"),
		postContract("", "idempotency: {mismatch: rejected}"),
		postContract("", "outcomes: [{when: 'true', outcome: no_effect, retry: true}]"),
		postContract("", "outcomes: [{when: 'true', outcome: failed, result: '1'}]"),
		postContract("", "outcomes: [{when: response.xml != null, outcome: failed}]"),
		postContract("", reconcileQueryYAML+"  auto_for: 1h"),
		postContract("", strings.Replace(reconcileQueryYAML, "{url", "{next: 'null', url", 1)),
		postContract("", strings.Replace(reconcileQueryYAML, "idempotency_key", "int(sent_at)", 1)),
		execContractPrefix + "  secrets_in: env\n",
	} {
		if got := mustPropose(t, text).MinFormat(); got != 3 {
			t.Errorf("MinFormat is %d for\n%s", got, text)
		}
	}
	for text, want := range map[string]int{chargeContractSource(t): 1, postContract("body: none", ""): 2, postContract("body: '[1].map(references, references)'", ""): 1} {
		c := mustPropose(t, text)
		old, err := CompileIn(want, "x.yaml", []byte(text))
		if c.MinFormat() != want || err != nil || old.Digest != c.Digest {
			t.Errorf("MinFormat is %d, want %d (%v) for\n%s", c.MinFormat(), want, err, text)
		}
	}
}

// An operation version that was registered in log format 2 cannot use the JSON conversions that
// were added in format 3 (invariant O11).
func TestFormat2DoesNotConvertTimestampsToJSON(t *testing.T) {
	c, err := CompileIn(2, "x.yaml", []byte(postContract(`body: '[timestamp(0)]'`, "")))
	if err != nil {
		t.Fatal(err)
	}
	if call, err := c.HTTPSend(newInputWithPayload(t, `{}`)); err == nil {
		t.Errorf("got %s", call.Body)
	}
}

func TestSettingDefaultsAndOverrides(t *testing.T) {
	c := mustPropose(t, postContract("", ""))
	if c.Rate.Interval() != 0 || c.HonorsRetryAfter() || c.ResponseKeep != 168*time.Hour || c.ResponseKeepDeclared || c.HasResult() || c.ReadsReferences() {
		t.Errorf("defaults: %+v", c)
	}
	c = mustPropose(t, postContract("", "rate: 7/m\nresponse_keep: 2d\n"+reconcileQueryYAML+"  auto_for: 168h\n"))
	if c.Rate.String() != "7/m" || c.Rate.Interval() != 8571428572 || !c.HonorsRetryAfter() || c.WaitsIfUnreachable ||
		c.ResponseKeep != 48*time.Hour || !c.ResponseKeepDeclared || c.Reconcile.AutoFor != 168*time.Hour || c.Reconcile.Auto {
		t.Errorf("got %+v", c)
	}
	c = mustPropose(t, postContract("", "on_unreachable: wait"))
	if !c.WaitsIfUnreachable || !c.HonorsRetryAfter() {
		t.Errorf("got %+v", c)
	}
	for mismatch, rejected := range map[string]bool{"mismatch: rejected": true, "mismatch_rejected: true": true, "mismatch: replayed": false} {
		c := mustPropose(t, postContract("", "idempotency: {scope: a, retention: 1h, concurrent: true, "+mismatch+"}\nreconcile: {resubmit_same_key: true}"))
		if i := c.Idempotency; !c.Supports()["key_enforced"] || i.MismatchRejected != rejected || i.MismatchReplayed == rejected {
			t.Errorf("%s: %+v", mismatch, i)
		}
	}
}

func TestResponseLimit(t *testing.T) {
	// limits for a successful outcome and for any other outcome
	for more, want := range map[string][2]int{
		"":                      {0, 16 << 10},
		"response_keep: 0s":     {0, 0},
		"payload: protected":    {0, 0},
		"return_response: true": {1 << 20, 1 << 20},
		"return_response: true\npayload: protected": {1 << 20, 1 << 20},
	} {
		c := mustPropose(t, postContract("", more))
		if got := [2]int{c.ResponseLimit(events.OutcomeSucceeded), c.ResponseLimit("")}; got != want {
			t.Errorf("%q: got %v, want %v", more, got, want)
		}
	}
}

func TestRetryAfterHeaderParsing(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for value, want := range map[string]time.Duration{
		"30": 30 * time.Second, " 2.5 ": 2500 * time.Millisecond, "601": MaxRetryAfter, strings.Repeat("9", 400): MaxRetryAfter,
		"": 0, "-1": 0, "NaN": 0, "1e3": 0, "soon": 0,
		"Fri, 02 Jan 2026 03:05:05 GMT": time.Minute, "Friday, 02-Jan-26 03:05:05 GMT": time.Minute, "Fri Jan  2 03:05:05 2026": time.Minute,
		"Fri, 02 Jan 2026 03:00:00 GMT": 0, "Fri, 31 Dec 9999 00:00:00 GMT": MaxRetryAfter,
	} {
		for status, want := range map[int64]time.Duration{429: want, 503: want, 301: 0} {
			if got := (Response{Status: status, Headers: map[string]string{"retry-after": value}}).RetryAfter(now); got != want {
				t.Errorf("%d %.40q: got %s, want %s", status, value, got, want)
			}
		}
	}
	skewed := map[string]string{"retry-after": "Fri, 02 Jan 2026 01:00:10 GMT", "date": "Fri, 02 Jan 2026 01:00:00 GMT"}
	if got := (Response{Status: 429, Headers: skewed}).RetryAfter(now); got != 10*time.Second {
		t.Errorf("with a slow clock at the service: got %s", got)
	}
}

func TestIdempotencyKeyFormattedAsUUID4(t *testing.T) {
	key := events.IdempotencyKey("ek_" + strings.Repeat("0123456789abcdef", 4))
	sent := string(mustPropose(t, postContract("", "idempotency: {format: '${uuid4}'}")).KeySent(key))
	if sent != "01234567-89ab-4def-8123-456789abcdef" {
		t.Errorf("got %s", sent)
	}
	if heads := KeyHeads(sent); !KeyIn(sent, key) || len(heads) != 1 || !strings.HasPrefix(string(key), string(heads[0])) {
		t.Errorf("the key cannot be looked up by its sent form: %v", heads)
	}
}
