package operation

import (
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"cel.dev/cel-go/common/types"

	"github.com/effectd/effectd/events"
)

// Exec describes the program that is run by an operation that uses the `exec` adapter.
type Exec struct {
	// Argv[0] is an absolute path; arguments are literal, because the payload is passed on stdin
	Argv   []string
	SHA256 events.Digest
	// Guarantees is the contract author's explanation of why the work is certainly complete when
	// the program reports success.
	//
	// If Guarantees is empty, a success is recorded as "accepted" rather than "completed". Exit
	// status 0 proves little on its own, since even a program that only echoes its input exits with
	// that status.
	Guarantees string
	// SecretsInEnv is true if the program receives the declared secrets as environment variables.
	SecretsInEnv bool
}

// Idempotency describes how the service treats requests that repeat an idempotency key.
type Idempotency struct {
	// name of the header that carries the key; used only by the `http` adapter
	Header     string
	Scope      string
	Retention  time.Duration
	Concurrent bool
	// the service rejects a request that reuses a key with a different payload
	MismatchRejected bool
	// MismatchReplayed is true if the service replays its original response when a request reuses a
	// key with a different payload.
	MismatchReplayed   bool
	coversResubmission bool
	// converts the key to the format that the service expects; if nil, the key is sent as is
	form *keyTemplate
}

// MismatchHarmless reports whether the service performs no action when a known idempotency key
// arrives with a different payload.
func (i *Idempotency) MismatchHarmless() bool { return i.MismatchRejected || i.MismatchReplayed }

// compileExpression compiles a CEL expression written as a string, a bare number or a boolean.
func (c *compiler) compileExpression(n *node, l *exprCompiler, s varSet, results ...types.Kind) *program {
	if n == nil {
		return nil
	}
	if n.shape == nullNode || n.shape == listNode || n.shape == objectNode {
		c.errorf(n, "must be a CEL expression, got %s", n.shape)
		return nil
	}
	p, err := l.compile(n.text, s, results...)
	if err != nil {
		c.errorf(n, "%s", err)
		return nil
	}
	return p
}

// parseAdapter parses the adapter section and the settings that depend on its kind.
func (c *compiler) parseAdapter(out *Contract, s section, l *exprCompiler) {
	n := s.requireField("adapter")
	if n == nil {
		return
	}
	if n.shape == objectNode {
		kinds := c.withFormat3Keys([]string{KindHTTP, KindNATS, KindExec, KindFile}, KindMCP)
		out.Kind = c.parseEnumValue(c.requiredField(n, "kind"), c.withFormat6Keys(kinds, KindCaller)...)
	}
	var headers headerNames
	switch out.Kind {
	case KindHTTP:
		out.send = c.parseHTTPAdapter(n, l, out, &headers)
	case KindNATS:
		adapter := c.parseSection(n, c.withFormat5Keys([]string{"kind"}, "guarded")...)
		out.Guarded = c.parseBoolValue(adapter.get("guarded"))
	case KindExec:
		out.Exec = c.parseExecAdapter(n)
		if out.Exec.SecretsInEnv {
			c.checkEnvNames(s.get("secrets"))
		}
	case KindCaller:
		c.parseSection(n, "kind")
	case KindMCP:
		out.MCP = c.parseMCPAdapter(n, s, l)
	case KindFile:
		out.file = c.parseFileAdapter(n, l, out.Exposes)
	default:
		keys := []string{"kind", "method", "url", "headers", "body", "argv", "sha256", "guarantees", "root", "path", "content", "mode"}
		c.parseSection(n, c.withFormat3Keys(c.withFormat3Keys(keys, format3RequestKeys...), "keep_alive", "secrets_in", "params",
			"command", "dir", "env", "tool", "schema_sha256")...)
	}
	out.Precondition = c.parsePrecondition(out.Kind, s.get("precondition"), l, out.send, &headers)
	out.Idempotency = c.parseIdempotency(out.Kind, s.get("idempotency"), &headers)
	if out.send != nil && out.send.transport != nil && out.send.transport.Auth != nil {
		names := []string{out.KeyHeader()}
		if out.Precondition != nil {
			names = append(names, out.Precondition.Header)
		}
		if i := slices.IndexFunc(names, out.send.transport.Auth.setsHeader); i >= 0 {
			c.errorf(n.get("auth"), "cannot set the header %s, because that header is already used for the idempotency key "+
				"or the precondition", names[i])
		}
	}
	for _, key := range []string{"outcomes", "audit", "cleanup"} {
		if n := s.get(key); out.Kind == KindFile && n != nil {
			c.errorf(n, "this setting is not allowed for the file adapter, because the outcome depends only on "+
				"whether the write succeeds")
		}
	}
}

func (c *compiler) requiredField(n *node, name string) *node { return section{n, c}.requireField(name) }

func (c *compiler) parseExecAdapter(n *node) *Exec {
	s := c.parseSection(n, c.withFormat3Keys(c.withFormat2Keys([]string{"kind", "argv", "sha256"}, "guarantees"), "secrets_in")...)
	out := &Exec{SecretsInEnv: c.parseEnumValue(s.get("secrets_in"), "env") != ""}
	if why := s.get("guarantees"); why != nil {
		out.Guarantees = c.parseExplanation(why)
	}
	argv := s.requireField("argv")
	for _, item := range c.parseListItems(argv, maxListItems) {
		if item.shape != stringNode {
			c.errorf(item, "must be a string, got %s", item.shape)
		}
		if strings.Contains(item.text, "${") {
			c.errorf(item, "arguments are passed literally and cannot contain ${…}; the program receives the payload on standard input")
		}
		out.Argv = append(out.Argv, item.text)
	}
	if argv != nil && (len(out.Argv) == 0 || !path.IsAbs(out.Argv[0])) {
		c.errorf(argv, "the first item must be the absolute path of the executable")
	}
	out.SHA256 = events.Digest(c.parseStringValue(s.requireField("sha256")))
	if sum := s.get("sha256"); out.SHA256 != "" && !isDigest(string(out.SHA256)) {
		c.errorf(sum, "must be 64 lower-case hexadecimal characters")
	}
	return out
}

// checkEnvNames rejects secret names that would override an environment variable set by the
// dispatcher.
func (c *compiler) checkEnvNames(secrets *node) {
	if secrets == nil {
		return
	}
	for _, name := range secrets.items {
		if name.text == "PATH" || name.text == "LANG" || strings.HasPrefix(name.text, "EFFECTD_") {
			c.errorf(name, "PATH, LANG and names that start with EFFECTD_ are reserved environment variables; rename the secret")
		}
	}
}

var hexDigestPattern = regexp.MustCompile(`^[0-9a-f]{64}$`)

func isDigest(s string) bool { return hexDigestPattern.MatchString(s) }

func (c *compiler) parseIdempotency(kind string, n *node, taken *headerNames) *Idempotency {
	if n == nil {
		return nil
	}
	keys := c.withFormat3Keys([]string{"scope", "retention", "concurrent", "mismatch_rejected"}, "mismatch")
	switch kind {
	case KindHTTP, "":
		keys = append(keys, c.withFormat2Keys([]string{"header"}, "format")...)
	case KindFile:
		c.errorf(n, "the file adapter does not support idempotency; use a precondition instead")
		return nil
	}
	s := c.parseSection(n, keys...)
	out := &Idempotency{
		Retention:        c.parseDurationValue(s.get("retention"), time.Second, maxRetention, 0),
		Concurrent:       c.parseBoolValue(s.get("concurrent")),
		MismatchRejected: c.parseBoolValue(s.get("mismatch_rejected")),
	}
	if mismatch := c.parseEnumValue(s.get("mismatch"), "rejected", "replayed"); mismatch != "" {
		if older := s.get("mismatch_rejected"); older != nil && out.MismatchRejected != (mismatch == "rejected") {
			c.errorf(older, "conflicts with \"mismatch: %s\"; remove one of the two settings", mismatch)
		}
		out.MismatchRejected, out.MismatchReplayed = mismatch == "rejected", mismatch == "replayed"
	}
	if scope := s.get("scope"); scope != nil {
		out.Scope = c.parseStringValue(scope)
	}
	if kind == KindHTTP {
		out.form = c.parseKeyTemplate(s.get("format"))
		out.Header = defaultKeyHeader
		if header := s.get("header"); header != nil {
			out.Header = c.parseHeaderName(header, taken)
		} else if s.shape == objectNode {
			taken.add(out.Header)
		}
	}
	out.coversResubmission = out.Scope != "" && out.Retention > 0 && out.Concurrent && out.MismatchHarmless()
	return out
}

// fileAdapterConfig holds the compiled settings of a `file` adapter.
type fileAdapterConfig struct {
	root    string
	path    *template
	content *program // computes the file's content; if nil, the payload itself is written
	mode    uint32
	// inheritsMode is set if the file has no mode, and is from log format 9 or later; see [Contract.After].
	inheritsMode bool
}

func (c *compiler) parseFileAdapter(n *node, l *exprCompiler, exposes []string) *fileAdapterConfig {
	s := c.parseSection(n, "kind", "root", "path", "content", "mode")
	out := &fileAdapterConfig{root: c.parseStringValue(s.requireField("root")), mode: fileModeBeforeFormat9}
	if root := s.get("root"); out.root != "" && (!path.IsAbs(out.root) || path.Clean(out.root) != out.root || out.root == "/") {
		c.errorf(root, "must be an absolute path to a directory other than \"/\"; trailing slashes, repeated slashes, "+
			"and \".\" or \"..\" segments are not allowed")
	}
	if n := s.requireField("path"); n != nil {
		out.path = c.compileTargetTemplate(n, l, targetVars, exposes, selectSegmentEscaper)
		if out.path != nil && !isLocalPath(out.path.renderSample()) {
			c.errorf(n, `must be a relative path without empty, "." or ".." segments`)
		}
	}
	out.content = c.compileExpression(s.get("content"), l, contentVars, jsonKinds...)
	if n := s.get("mode"); n != nil {
		mode, err := strconv.ParseUint(n.text, 8, 32)
		if err != nil || mode > 0o777 || !slices.Contains([]nodeKind{stringNode, integerNode}, n.shape) {
			c.errorf(n, "must be permission bits in octal, from 0000 to 0777, such as 0644")
		}
		out.mode = uint32(mode)
	} else if c.format >= 9 {
		out.mode, out.inheritsMode = defaultFileMode, true
	}
	return out
}

const (
	defaultFileMode       = 0o600
	fileModeBeforeFormat9 = 0o644
)

// isLocalPath reports whether p, when joined to a root directory, stays inside that directory.
func isLocalPath(p string) bool {
	for segment := range strings.SplitSeq(p, "/") {
		if segment == "" || segment == "." || segment == ".." || len(segment) > 255 {
			return false
		}
	}
	return !strings.Contains(p, "\x00")
}
