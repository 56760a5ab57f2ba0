package operation

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"cel.dev/cel-go/common/types"

	"github.com/effectd/effectd/events"
)

// KindMCP is the adapter kind that calls a tool on an MCP server. It was added in log format 3.
const KindMCP = "mcp"

// ToolChanged is the prefix of the detail message that is recorded when an effect is not sent
// because the tool on the MCP server does not match the contract. A single such effect is enough to
// mark the operation as failing.
const ToolChanged = "the MCP tool has changed: "

// MCP describes the tool that is called by an operation that uses the MCP adapter.
type MCP struct {
	Tool string
	// SchemaSHA256 is the digest of the tool's `inputSchema` in canonical form. It is empty if the
	// contract does not pin the schema.
	SchemaSHA256 events.Digest

	// The remaining fields describe a stdio server. They are empty if the server has a URL.

	Command      []string // command line, used verbatim; Command[0] is an absolute path
	Dir          string   // working directory; if empty, the root directory is used
	Env          []string // environment variables as NAME=value pairs, used verbatim
	SecretsInEnv bool     // the server receives the declared secrets as environment variables

	// secretVariables maps a secret to its environment variable, if their names differ.
	secretVariables map[string]string

	endpoint  *request // nil for a stdio server
	arguments *program // if nil, the payload is passed as the arguments
}

// A ToolCall is a fully rendered call of an MCP tool. It may contain secrets.
type ToolCall struct {
	Arguments events.Raw // a JSON object
	Endpoint  *Call      // the HTTP request, without a body; nil for a stdio server
	SecretEnv []string   // secrets to pass to a stdio server, as NAME=value pairs
}

// parseMCPAdapter parses an adapter of kind mcp. The server address and the headers cannot depend
// on the effect, because all effects of an operation share one MCP session.
func (c *compiler) parseMCPAdapter(n *node, top section, l *exprCompiler) *MCP {
	keys := []string{"kind", "tool", "schema_sha256", "body"}
	out := &MCP{}
	switch command, url := n.get("command"), n.get("url"); {
	case (command == nil) == (url == nil):
		c.errorf(n, `must set exactly one of "command" and "url"; use "command" if effectd should start the server`)
	case url != nil:
		s := c.parseSection(n, slices.Concat(keys, transportKeys, []string{"url", "headers", "keep_alive"})...)
		out.endpoint = &request{method: "POST"}
		taken := &headerNames{[]string{"accept", "content-type", "mcp-session-id", "mcp-protocol-version", "mcp-method", "mcp-name"}}
		c.parseRequest(out.endpoint, s, l, 0, nil, taken)
		c.send = out.endpoint
	default:
		c.parseStdioServer(out, c.parseSection(n, c.withFormat4Keys(append(keys, "command", "dir", "env", "secrets_in"), "secret_env")...), top, l)
	}
	out.Tool = c.parseStringValue(c.requiredField(n, "tool"))
	out.SchemaSHA256 = events.Digest(c.parseStringValue(n.get("schema_sha256")))
	if out.SchemaSHA256 != "" && !isDigest(string(out.SchemaSHA256)) {
		c.errorf(n.get("schema_sha256"), "must be 64 lower-case hexadecimal characters")
	}
	out.arguments = c.compileExpression(n.get("body"), l, contentVars|varSecrets, types.MapKind)
	c.checkToolReceivesKey(out, top)
	return out
}

// checkToolReceivesKey reports an error if a setting relies on an idempotency key that the tool
// never receives. In MCP, the key can be passed only in the tool's arguments.
func (c *compiler) checkToolReceivesKey(m *MCP, top section) {
	const remedy = "pass idempotency_key to the tool in adapter.body"
	switch resubmit := top.get("reconcile").get("resubmit_same_key"); {
	case m.arguments.readsPath("idempotency_key"):
	case resubmit != nil && resubmit.value == true:
		c.errorf(resubmit, "the tool does not receive the idempotency key, so a resubmission would repeat the action; %s", remedy)
	case top.get("idempotency") != nil:
		c.refuse(top.get("idempotency"), keyNotSent, "the tool does not receive the idempotency key, so it would act again on a call that "+
			"effectd takes for a harmless repeat", remedy+`, or remove "idempotency"`)
	}
}

func (c *compiler) parseStdioServer(out *MCP, s, top section, l *exprCompiler) {
	literal := func(n *node) string {
		switch {
		case n.shape != stringNode:
			c.errorf(n, "must be a string, got %s; put the value in quotes", n.shape)
		case strings.Contains(n.text, "\x00"):
			c.errorf(n, "contains a NUL character")
		case strings.Contains(n.text, "${secret.") || strings.Contains(n.text, "${payload"):
			c.errorf(n, "this value is used literally; pass secrets by setting \"secrets_in: env\", and pass the payload "+
				"in the tool's arguments")
		}
		return n.text
	}
	for _, item := range c.parseListItems(s.get("command"), maxListItems) {
		out.Command = append(out.Command, literal(item))
	}
	if len(out.Command) == 0 || !path.IsAbs(out.Command[0]) {
		c.errorf(s.get("command"), "the first item must be the absolute path of the executable")
	}
	if dir := s.get("dir"); dir != nil {
		out.Dir = literal(dir)
		if !path.IsAbs(out.Dir) {
			c.errorf(dir, "must be the absolute path of a directory")
		}
	}
	out.SecretsInEnv = c.parseEnumValue(s.get("secrets_in"), "env") != ""
	if out.SecretsInEnv {
		c.checkEnvNames(top.get("secrets"))
	}
	for _, f := range c.parseMapFields(s.get("env"), maxListItems) {
		if !secretNamePattern.MatchString(f.name) || slices.Contains(l.secrets, f.name) {
			c.errorf(f.value, "the key must be a valid environment variable name, and must not match the name of a secret")
		}
		out.Env = append(out.Env, f.name+"="+literal(f.value))
	}
	c.parseSecretVariables(out, s, l.secrets)
	if n := top.get("reconcile").get("not_found_is_conclusive"); n != nil && n.value == true {
		c.errorf(n, "this setting is not allowed with adapter.command, because the MCP server keeps running and may process "+
			"a tool call after the call's deadline")
	}
}

// parseSecretVariables parses secret_env, which lets two servers receive different secrets in
// variables of the same name.
func (c *compiler) parseSecretVariables(out *MCP, s section, secrets []string) {
	out.secretVariables = map[string]string{}
	for _, f := range c.parseMapFields(s.get("secret_env"), maxListItems) {
		secret := c.parseStringValue(f.value)
		switch {
		case !out.SecretsInEnv:
			c.errorf(f.value, "requires \"secrets_in: env\"")
		case !secretNamePattern.MatchString(f.name) || slices.Contains(secrets, f.name) || s.get("env").get(f.name) != nil:
			c.errorf(f.value, "the key must be a valid environment variable name, and must not match a secret or a key of \"env\"")
		case !slices.Contains(secrets, secret) || out.secretVariables[secret] != "":
			c.errorf(f.value, "must name a secret that is listed in \"secrets\", and that no other variable uses")
		}
		out.secretVariables[secret] = f.name
	}
}

// secretNames returns the sorted names of the secrets that a call passes to the server.
func (m *MCP) secretNames(declared []string) (names []string) {
	if m.SecretsInEnv {
		return declared
	}
	if m.endpoint != nil {
		names = append(names, m.endpoint.secrets...)
	}
	if m.arguments != nil {
		names = append(names, m.arguments.secrets...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ToolCall builds the tool call for an effect that uses the MCP adapter. Rendering errors wrap
// [ErrUnsendable].
func (c *Contract) ToolCall(in Input) (ToolCall, error) {
	m := c.MCP
	if m == nil {
		return ToolCall{}, fmt.Errorf("the %s adapter does not call MCP tools: %w", c.Kind, ErrUnsupported)
	}
	v := c.newScope(in)
	var out ToolCall
	var err error
	if out.Arguments, err = (&request{body: m.arguments, defaultBody: true}).renderBody(v); err != nil {
		return ToolCall{}, renderError{"adapter.body", ErrUnsendable, err}
	}
	if !bytes.HasPrefix(out.Arguments, []byte("{")) {
		return ToolCall{}, renderError{"adapter.body", ErrUnsendable, errors.New("the tool's arguments must be a JSON object")}
	}
	if m.endpoint != nil {
		call, err := m.endpoint.build(v)
		if err != nil {
			return ToolCall{}, inSection("adapter", err)
		}
		out.Endpoint = &call
	}
	if m.SecretsInEnv {
		out.SecretEnv, err = buildSecretEnv(c.Secrets, in.Secret)
	}
	for i, pair := range out.SecretEnv {
		secret, value, _ := strings.Cut(pair, "=")
		out.SecretEnv[i] = cmp.Or(m.secretVariables[secret], secret) + "=" + value
	}
	return out, err
}
