package operation

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

// mcpContractSource returns the source of an MCP contract. The settings in `adapter` are added to
// the adapter section on line 6, and the text in `more` is appended at the top level.
func mcpContractSource(adapter, more string) string {
	return "name: move\nversion: 1\ninput: {}\nresource: files\nexposes: [a, b]\nadapter: {kind: mcp, tool: move, " + adapter + "}\n" + more
}

func TestToolCallRendersArgumentsAndSecrets(t *testing.T) {
	c := mustPropose(t, mcpContractSource(`command: [/bin/server, -v], env: {MODE: fast}, secrets_in: env`, "secrets: [TOKEN]\n"))
	call, err := c.ToolCall(newInputWithPayload(t, `{"a":1}`))
	if err != nil || string(call.Arguments) != `{"a":1}` || !slices.Equal(call.SecretEnv, []string{"TOKEN=value-of-TOKEN"}) || call.Endpoint != nil {
		t.Errorf("stdio: %+v, %v", call, err)
	}
	if _, err := c.ToolCall(newInputWithPayload(t, `[1]`)); !errors.Is(err, ErrUnsendable) {
		t.Errorf("arguments that are not an object: %v", err)
	}
	if c.MinFormat() != 3 || !c.ShowsSecrets() {
		t.Errorf("format %d; binds its secrets: %t", c.MinFormat(), c.ShowsSecrets())
	}

	c = mustPropose(t, mcpContractSource(`url: "https://tools.example/mcp", headers: {X-Key: "${secret.KEY}"}, auth: {kind: basic, user: USER}, `+
		`body: '{"key": idempotency_key, "pin": secret.PIN}'`, "secrets: [KEY, PIN, USER]\n"))
	call, err = c.ToolCall(newInputWithPayload(t, `{}`))
	if err != nil || string(call.Arguments) != `{"key":"ek_1","pin":"value-of-PIN"}` || call.Endpoint.Body != nil ||
		!slices.Equal(call.Endpoint.Header, [][2]string{{"X-Key", "value-of-KEY"}}) {
		t.Errorf("url: %+v, %v", call, err)
	}
	if got := c.sentSecrets(); !slices.Equal(got, c.Secrets) {
		t.Errorf("a permit binds only %v", got)
	}
}

func TestSecretEnvRenamesSecrets(t *testing.T) {
	source := func(settings string) string {
		return mcpContractSource("command: [/bin/server], "+settings, "secrets: [A, B]\n")
	}
	call, err := mustPropose(t, source("secrets_in: env, secret_env: {API_KEY: B}")).ToolCall(newInputWithPayload(t, `{}`))
	if want := []string{"A=value-of-A", "API_KEY=value-of-B"}; err != nil || !slices.Equal(call.SecretEnv, want) {
		t.Errorf("environment = %q, %v; want %q", call.SecretEnv, err, want)
	}
	for settings, want := range map[string]string{
		"secret_env: {KEY: A}":                                 "KEY: requires",
		"secrets_in: env, secret_env: {KEY: C}":                "KEY: must name a secret",
		"secrets_in: env, secret_env: {KEY: A, OTHER: A}":      "OTHER: must name a secret",
		"secrets_in: env, secret_env: {B: A}":                  "B: the key must be",
		"secrets_in: env, secret_env: {KEY: A}, env: {KEY: x}": "KEY: the key must be",
	} {
		assertCompileError(t, source(settings), "6 adapter.secret_env."+want)
	}
}

func TestInvalidMCPAdapterIsRejected(t *testing.T) {
	const stdio = "command: [/bin/server]"
	for text, want := range map[string]string{
		mcpContractSource(stdio+`, url: "http://localhost/mcp"`, ""):                               "6 adapter: must set exactly one of",
		mcpContractSource("command: [server]", ""):                                                 "6 adapter.command: the first item",
		mcpContractSource(`command: [/bin/server, "${secret.KEY}"]`, ""):                           "6 adapter.command[1]: this value is used literally",
		mcpContractSource(stdio+", schema_sha256: abc", ""):                                        "6 adapter.schema_sha256: must be 64",
		mcpContractSource(stdio+", auth: none", ""):                                                "6 adapter.auth: unknown key",
		mcpContractSource(`url: "http://localhost/${payload.a}"`, ""):                              "6 adapter.url: ",
		mcpContractSource(`url: "http://localhost/", headers: {Mcp-Name: "x"}`, ""):                "6 adapter.headers.Mcp-Name: ",
		mcpContractSource(stdio, "read_only: true\ncost: {}\npause_after_unknown: 3\n"):            "7 read_only: cannot be combined with \"pause_after_unknown\"",
		mcpContractSource(stdio, "read_only: true\n"):                                              "7 read_only: a read-only operation requires",
		mcpContractSource(stdio, "read_only: true\ncost: {calls: 1}\n"):                            "7 read_only: a read-only operation requires",
		mcpContractSource(stdio, "read_only: true\ncost: {}\nunique: {key: \"k/${payload.a}\"}\n"): "7 read_only: cannot be combined with \"unique\"",
		mcpContractSource(stdio, "reconcile: {not_found_is_conclusive: true, query: {url: \"http://localhost/\"}, rules: [{when: 'true', not_found: true}]}\n"): "7 reconcile.not_found_is_conclusive: this setting is not allowed",
	} {
		assertCompileError(t, text, want)
	}
}

func TestMCPResubmissionRequiresIdempotencyKey(t *testing.T) {
	const resubmit = "idempotency: {scope: account, retention: 24h, concurrent: true, mismatch: rejected}\nreconcile: {resubmit_same_key: true}\n"
	assertCompileError(t, mcpContractSource("command: [/bin/server]", resubmit), "8 reconcile.resubmit_same_key: the tool does not receive")
	assertCompileError(t, mcpContractSource(`url: "http://localhost/", body: '{"a": payload.a}'`, resubmit), "8 reconcile.resubmit_same_key: the tool does not receive")
	mustPropose(t, mcpContractSource(`command: [/bin/server], body: '{"key": idempotency_key}'`, resubmit))
}

func TestParamsAreEncodedInQueryString(t *testing.T) {
	const params = `params: '{?"a": payload.?a, ?"b": payload.?b}'`
	text := postContract(params+"\nform_lists: repeat\n", "exposes: [a, b]\n")
	c := mustPropose(t, text)
	for payload, want := range map[string]string{`{}`: "", `{"b":"x&y=#"}`: "?b=x%26y%3D%23", `{"a":[1,2],"b":true}`: "?a=1&a=2&b=true"} {
		if call, err := c.HTTPSend(newInputWithPayload(t, payload)); err != nil || call.URL != "https://api.example/ping"+want {
			t.Errorf("%s: %s, %v", payload, call.URL, err)
		}
	}
	if _, err := c.HTTPSend(newInputWithPayload(t, `{"a":"`+strings.Repeat("x", maxRenderedBytes)+`"}`)); !errors.Is(err, ErrUnsendable) {
		t.Errorf("a long URL: %v", err)
	}
	// The expression in `adapter.params` can use only the payload fields that the contract exposes
	// (invariant O4).
	assertCompileError(t, postContract(params, "exposes: [a]\n"), "9 adapter.params: payload.b is used here")
	assertCompileError(t, postContract(`params: '{"key": secret.KEY}'`, "secrets: [KEY]\n"), "9 adapter.params: secrets can")
}

// An expression can use a deeply nested value without exceeding the memory limit (invariant O7).
// Contracts in earlier log formats keep their original behavior and still reject such a value
// (invariant O11).
func TestDeeplyNestedValuesDoNotExceedMemoryLimit(t *testing.T) {
	deep := strings.Repeat(`{"a":[`, 20) + "1" + strings.Repeat("]}", 20)
	text := postContract(`body: '{"a": payload.a}'`, "")
	if call, err := mustPropose(t, text).HTTPSend(newInputWithPayload(t, deep)); err != nil || string(call.Body) != deep {
		t.Errorf("%s, %v", call.Body, err)
	}
	old, err := CompileIn(2, "x.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := old.HTTPSend(newInputWithPayload(t, deep)); !errors.Is(err, ErrUnsendable) {
		t.Errorf("format 2: %v", err)
	}
}
