package operation

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"cel.dev/cel-go/common/types"

	"github.com/effectd/effectd/events"
)

// Precondition holds a contract's precondition settings. A precondition identifies the state in
// which the producer last saw the resource, for example with an ETag. These settings describe how
// it is sent to the service.
type Precondition struct {
	// HTTP header that carries the precondition; empty if it is sent in the body or URL
	Header string
	// maximum lifetime of a binding that has a precondition; 0 means no limit
	Validity time.Duration
	Required bool // a request without a precondition is refused

	from *program
}

// parsePrecondition parses the contract's `precondition` section. The `send` argument is nil unless
// the contract uses the HTTP adapter.
func (c *compiler) parsePrecondition(kind string, n *node, l *exprCompiler, send *request, taken *headerNames) *Precondition {
	if n == nil {
		return nil
	}
	keys := c.withFormat2Keys([]string{"from", "validity"}, "required")
	switch kind {
	case KindHTTP, "":
		keys = append(keys, "header")
	case KindNATS, KindExec, KindMCP:
		c.errorf(n, "the %s adapter does not support preconditions", kind)
		return nil
	}
	s := c.parseSection(n, keys...)
	out := &Precondition{Validity: c.parseDurationValue(s.get("validity"), time.Second, maxExpires, 0), Required: c.parseBoolValue(s.get("required"))}
	if kind == KindHTTP && (s.get("header") != nil || c.format < 3 || !send.readsPath("precondition")) {
		out.Header = c.parseHeaderName(s.requireField("header"), taken)
	}
	out.from = c.compileExpression(s.requireField("from"), l, varPrecondition, types.StringKind)
	return out
}

// CheckPrecondition checks that the contract accepts `raw` as the precondition of a new request. An
// empty `raw` means that the request has no precondition. The error wraps [ErrPrecondition] or
// [ErrNoPrecondition].
func (c *Contract) CheckPrecondition(raw events.Raw) error {
	return c.CheckPreconditionIn(events.NewestLogFormat, raw)
}

// CheckPreconditionIn is like [Contract.CheckPrecondition], but checks a request that has already
// been recorded in a log of the given format. Logs older than format 3 are allowed to contain blank
// and wildcard preconditions.
func (c *Contract) CheckPreconditionIn(format int, raw events.Raw) error {
	state, err := c.renderPrecondition(raw)
	if err != nil || c.Precondition == nil {
		return err
	}
	p := c.Precondition
	if state == "" && p.Required {
		return ErrNoPrecondition
	}
	if state == "" || format < 3 {
		return nil
	}
	value, _ := decode(raw)
	members, _ := value.(map[string]any)
	for _, name := range c.requiredFields() {
		if _, ok := members[name]; !ok {
			return incompletePreconditionError("the precondition is missing the field " + name + ", which the operation needs to send to the service")
		}
	}
	if err := p.checkValue("the precondition's value", state); err != nil || c.send == nil || p.Header != "" {
		return err
	}
	// If the precondition is not sent in a header, the service compares whichever fields the
	// request includes. Check each of those fields, because they can differ from the ones that the
	// `from` expression reads.
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if text, ok := members[name].(string); ok && c.send.readsPath("precondition", name) {
			if err := p.checkValue("the precondition's field "+name, text); err != nil {
				return err
			}
		}
	}
	return nil
}

// An incompletePreconditionError reports that a precondition was provided but is incomplete. It
// wraps [ErrNoPrecondition].
type incompletePreconditionError string

func (e incompletePreconditionError) Error() string {
	return string(e) + "; send the version or digest that the resource had when you last read it"
}

func (incompletePreconditionError) Unwrap() error { return ErrNoPrecondition }

// checkValue validates a precondition value that the service might compare with the resource's
// current version. The label identifies the value in error messages.
func (p *Precondition) checkValue(label, value string) error {
	tags := parseEntityTags(value)
	// A "*" normally matches any version, but "If-None-Match: *" is allowed because it prevents an
	// existing resource from being changed.
	wildcard := slices.Contains(tags, "*") && !strings.EqualFold(p.Header, "If-None-Match")
	switch {
	case p.Required && (len(tags) == 0 || wildcard):
		return incompletePreconditionError(label + " is blank or \"*\", which does not identify a version")
	case len(tags) == 0:
		return fmt.Errorf("%w: %s is blank", ErrPrecondition, label)
	}
	return nil
}

// requiredFields returns the precondition fields that are always needed to build the request. A
// field is not required if it is used only conditionally, tested with `has()` or selected with
// `.?`.
func (c *Contract) requiredFields() (names []string) {
	if c.send == nil {
		return nil
	}
	for _, use := range c.send.collectVariableUses() {
		if use.path[0] == "precondition" && len(use.path) > 1 && !use.optional && !use.tested && !use.conditional {
			names = append(names, use.path[1])
		}
	}
	return names
}

// parseEntityTags splits a comma-separated list of ETags and returns those that are not blank. It
// strips spaces, quotes and the "W/" prefix from each tag, as a lenient server would. It also
// strips invisible characters.
func parseEntityTags(list string) (tags []string) {
	ignored := func(r rune) bool { return r == '"' || unicode.IsSpace(r) || r != '/' && r != '%' && isDeceptive(r) }
	for tag := range strings.SplitSeq(list, ",") {
		tag = strings.TrimPrefix(strings.TrimFunc(tag, ignored), "W/")
		tag = strings.TrimFunc(tag, ignored)
		if tag != "" {
			tags = append(tags, tag)
		}
	}
	return tags
}

// renderPrecondition returns the precondition text to send to the service, or "" if the request has
// no precondition.
func (c *Contract) renderPrecondition(raw events.Raw) (string, error) {
	if len(raw) == 0 || string(raw) == "null" {
		return "", nil
	}
	if c.Precondition == nil {
		return "", ErrPrecondition
	}
	value, err := c.Precondition.from.eval(c.newScope(Input{Precondition: raw}))
	if err != nil {
		return "", fmt.Errorf("%w: precondition.from cannot be computed", ErrPrecondition)
	}
	state, err := toTemplateText(value)
	switch {
	case err != nil || state == "" || len(state) > maxRenderedBytes:
		return "", fmt.Errorf("%w: precondition.from does not evaluate to a usable string", ErrPrecondition)
	case c.Kind == KindFile && !isDigest(state):
		return "", fmt.Errorf("%w: precondition.from does not evaluate to a SHA-256 digest in lower-case hex", ErrPrecondition)
	}
	if _, err := escapeHeaderValue(state); err != nil {
		return "", fmt.Errorf("%w: the value of precondition.from %w", ErrPrecondition, err)
	}
	return state, nil
}

// SamplePrecondition returns a sample precondition that contains every field used by the contract's
// expressions. If an expression compares a field with a constant, the field is set to that
// constant. All other fields are set to `filler`. The result is nil if the contract does not accept
// a precondition.
func (c *Contract) SamplePrecondition(filler string) events.Raw {
	return c.samplePrecondition(filler)
}

func (c *Contract) samplePrecondition(filler any) events.Raw {
	if c.Precondition == nil {
		return nil
	}
	return events.CanonicalOf(newReadSet(c.sampled...).sampleValue(filler, "precondition"))
}
