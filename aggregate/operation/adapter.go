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

// Exec pins the program of kind exec.
type Exec struct {
	Argv   []string // literal; Argv[0] is absolute. The payload is on stdin
	SHA256 events.Digest
	// Guarantees is why the program's own word is enough for a success that is completed,
	// in the words of the contract. Without it a success is accepted only: a program that
	// merely repeats its input exits with 0 as well.
	Guarantees string
	// SecretsInEnv is true if the program receives the declared secrets as environment variables.
	SecretsInEnv bool
}

// Idempotency is what the service promises for equal keys.
type Idempotency struct {
	Header             string // kind http
	Scope              string
	Retention          time.Duration
	Concurrent         bool
	MismatchRejected   bool // a known key with another payload is refused
	MismatchReplayed   bool // a known key with another payload gets the first response, and does nothing
	coversResubmission bool
	form               *keyForm // in which the service gets the key; nil: as it is
}

// MismatchHarmless reports whether the service does nothing for a known key with another payload.
func (i *Idempotency) MismatchHarmless() bool { return i.MismatchRejected || i.MismatchReplayed }

// expression compiles a CEL expression written as text, or as a bare number or
// boolean.
func (c *compiler) expression(n *node, l *language, s sight, results ...types.Kind) *program {
	if n == nil {
		return nil
	}
	if n.shape == null || n.shape == list || n.shape == object {
		c.fault(n, "want a CEL expression, got %s", n.shape)
		return nil
	}
	p, err := l.compile(n.text, s, results...)
	if err != nil {
		c.fault(n, "%s", err)
		return nil
	}
	return p
}

// adapter reads the adapter and what depends on its kind.
func (c *compiler) adapter(out *Contract, s section, l *language) {
	n := s.need("adapter")
	if n == nil {
		return
	}
	if n.shape == object {
		out.Kind = c.oneOf(c.need(n, "kind"), KindHTTP, KindNATS, KindExec, KindFile)
	}
	var headers headerNames
	switch out.Kind {
	case KindHTTP:
		out.send = c.httpSend(n, l, out.Exposes, &headers)
	case KindNATS:
		c.section(n, "kind")
	case KindExec:
		out.Exec = c.exec(n)
		if out.Exec.SecretsInEnv {
			c.checkEnvNames(s.get("secrets"))
		}
	case KindFile:
		out.file = c.fileWrite(n, l, out.Exposes)
	default:
		keys := []string{"kind", "method", "url", "headers", "body", "argv", "sha256", "guarantees", "root", "path", "content", "mode"}
		c.section(n, c.since3(c.since3(keys, requestKeys3...), "keep_alive", "secrets_in")...)
	}
	out.Precondition = c.precondition(out.Kind, s.get("precondition"), l, out.send, &headers)
	out.Idempotency = c.idempotency(out.Kind, s.get("idempotency"), &headers)
	if out.send != nil && out.send.transport != nil && out.send.transport.Auth != nil {
		names := []string{out.KeyHeader()}
		if out.Precondition != nil {
			names = append(names, out.Precondition.Header)
		}
		if i := slices.IndexFunc(names, out.send.transport.Auth.setsHeader); i >= 0 {
			c.fault(n.get("auth"), "sets the header %s, which carries the idempotency key or the precondition", names[i])
		}
	}
	for _, key := range []string{"outcomes", "audit", "cleanup"} {
		if n := s.get(key); out.Kind == KindFile && n != nil {
			c.fault(n, "kind file proves its outcome itself")
		}
	}
}

func (c *compiler) need(n *node, name string) *node { return section{n, c}.need(name) }

func (c *compiler) exec(n *node) *Exec {
	s := c.section(n, c.since3(c.known([]string{"kind", "argv", "sha256"}, "guarantees"), "secrets_in")...)
	out := &Exec{SecretsInEnv: c.oneOf(s.get("secrets_in"), "env") != ""}
	if why := s.get("guarantees"); why != nil {
		out.Guarantees = c.promise(why)
	}
	argv := s.need("argv")
	for _, item := range c.list(argv, maxNames) {
		if item.shape != text {
			c.fault(item, "want text, got %s", item.shape)
		}
		if strings.Contains(item.text, "${") {
			c.fault(item, "arguments are literal; the payload is on stdin")
		}
		out.Argv = append(out.Argv, item.text)
	}
	if argv != nil && (len(out.Argv) == 0 || !path.IsAbs(out.Argv[0])) {
		c.fault(argv, "want the absolute path of the executable first")
	}
	out.SHA256 = events.Digest(c.str(s.need("sha256")))
	if sum := s.get("sha256"); out.SHA256 != "" && !isDigest(string(out.SHA256)) {
		c.fault(sum, "want 64 lower-case hexadecimal characters")
	}
	return out
}

// checkEnvNames refuses secrets that would replace a variable that the dispatcher sets.
func (c *compiler) checkEnvNames(secrets *node) {
	if secrets == nil {
		return
	}
	for _, name := range secrets.items {
		if name.text == "PATH" || name.text == "LANG" || strings.HasPrefix(name.text, "EFFECTD_") {
			c.fault(name, "PATH, LANG and EFFECTD_… are reserved in a program's environment; rename the secret")
		}
	}
}

var hexDigest = regexp.MustCompile(`^[0-9a-f]{64}$`)

func isDigest(s string) bool { return hexDigest.MatchString(s) }

func (c *compiler) idempotency(kind string, n *node, taken *headerNames) *Idempotency {
	if n == nil {
		return nil
	}
	keys := c.since3([]string{"scope", "retention", "concurrent", "mismatch_rejected"}, "mismatch")
	switch kind {
	case KindHTTP, "":
		keys = append(keys, c.known([]string{"header"}, "format")...)
	case KindFile:
		c.fault(n, "kind file has no idempotency; it has a precondition")
		return nil
	}
	s := c.section(n, keys...)
	out := &Idempotency{
		Retention:        c.duration(s.get("retention"), time.Second, maxRetention, 0),
		Concurrent:       c.boolean(s.get("concurrent")),
		MismatchRejected: c.boolean(s.get("mismatch_rejected")),
	}
	if mismatch := c.oneOf(s.get("mismatch"), "rejected", "replayed"); mismatch != "" {
		if older := s.get("mismatch_rejected"); older != nil && out.MismatchRejected != (mismatch == "rejected") {
			c.fault(older, "contradicts mismatch: %s; remove one of the two", mismatch)
		}
		out.MismatchRejected, out.MismatchReplayed = mismatch == "rejected", mismatch == "replayed"
	}
	if scope := s.get("scope"); scope != nil {
		out.Scope = c.str(scope)
	}
	if kind == KindHTTP {
		out.form = c.keyForm(s.get("format"))
		out.Header = keyHeader
		if header := s.get("header"); header != nil {
			out.Header = c.headerName(header, taken)
		} else if s.shape == object {
			taken.take(out.Header)
		}
	}
	out.coversResubmission = out.Scope != "" && out.Retention > 0 && out.Concurrent && out.MismatchHarmless()
	return out
}

// fileWrite is the compiled adapter of kind file.
type fileWrite struct {
	root    string
	path    *template
	content *program // nil: the payload
	mode    uint32
}

func (c *compiler) fileWrite(n *node, l *language, exposes []string) *fileWrite {
	s := c.section(n, "kind", "root", "path", "content", "mode")
	out := &fileWrite{root: c.str(s.need("root")), mode: defaultMode}
	if root := s.get("root"); out.root != "" && (!path.IsAbs(out.root) || path.Clean(out.root) != out.root || out.root == "/") {
		c.fault(root, "want a clean absolute path of a directory")
	}
	if n := s.need("path"); n != nil {
		out.path = c.target(n, l, seeInTarget, exposes, segmentEscape)
		if out.path != nil && !localPath(out.path.sample()) {
			c.fault(n, `want a relative path without empty, "." or ".." segments`)
		}
	}
	out.content = c.expression(s.get("content"), l, seeInContent, givesJSON...)
	if n := s.get("mode"); n != nil {
		mode, err := strconv.ParseUint(n.text, 8, 32)
		if err != nil || mode > 0o777 || !slices.Contains([]shape{text, integer}, n.shape) {
			c.fault(n, "want octal permission bits such as 0644")
		}
		out.mode = uint32(mode)
	}
	return out
}

const defaultMode = 0o644

// localPath reports whether p stays below any root it is joined to.
func localPath(p string) bool {
	for segment := range strings.SplitSeq(p, "/") {
		if segment == "" || segment == "." || segment == ".." || len(segment) > 255 {
			return false
		}
	}
	return !strings.Contains(p, "\x00")
}
