package operation

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/effectd/effectd/events"
)

// The kinds of adapter.
const (
	KindHTTP = "http"
	KindNATS = "nats"
	KindExec = "exec"
	KindFile = "file"
)

// How the log keeps a payload (SPEC 14).
const (
	PayloadPlain     = "plain"
	PayloadProtected = "protected"
)

// Bounds and defaults of a contract.
const (
	DefaultExpires     = 10 * time.Minute
	DefaultTimeout     = 10 * time.Second
	DefaultConcurrency = 16

	maxExpires     = 30 * 24 * time.Hour
	maxTimeout     = 10 * time.Minute
	maxConcurrency = 1024
	maxRetention   = 10 * 365 * 24 * time.Hour
	maxNames       = 64 // exposed fields, secrets, headers, rules
	maxUnits       = 16
)

// build is the version of this package's rendering and classification. It is in
// every binding: a program that would send something else has another number.
const build = "1"

// Contract is one version of one operation, compiled. It is immutable and safe
// for concurrent use. What a contract does not declare is absent: a nil pointer.
type Contract struct {
	Name        events.OperationName
	Version     int64
	Description string
	Digest      events.Digest // of the parsed document with its format version
	Text        string        // as compiled
	File        string        // where it stood then; says nothing of the contract
	Format      int           // of the log when it was registered, by whose rules it is read

	Expires     time.Duration // longest life of a binding
	Timeout     time.Duration // of the one send
	Concurrency int           // sends at a time
	Payload     string        // [PayloadPlain] or [PayloadProtected]

	Rate                 Rate          // limits the sends across all nodes
	WaitsIfUnreachable   bool          // on_unreachable: wait
	ResponseKeep         time.Duration // how long a response is kept; see [Contract.ResponseLimit]
	ResponseKeepDeclared bool          // the file sets response_keep; if false, ResponseKeep is the default
	ReturnResponse       bool          // every response is kept, and the producer may read it

	Kind    string        // of the adapter
	Exposes []string      // payload fields that policy and approvers see
	Secrets []string      // names
	Units   []events.Unit // that it costs, sorted
	Priced  bool          // it says what it costs, if only nothing
	Audit   []string      // what the log must have of a success
	Cleanup []string      // what must be over at a success that is completed
	Input   events.Raw    // JSON Schema of the payload

	Exec         *Exec
	Precondition *Precondition
	Idempotency  *Idempotency
	Reconcile    *Reconcile
	Preview      *Preview

	schema        *jsonschema.Schema
	graph         *schemaGraph
	fields        fields
	refs          []string // fields that name other effects
	resource      *template
	cost          []costTerm // sorted by unit
	send          *request   // kind http
	file          *fileWrite // kind file
	outcomes      []rule
	resubmitRules []rule
	referenceUses []referenceUse
	sampled       []string
	secretUses    []secretUse
	warnings      []Doubt

	guarantees []events.Guarantee
	decimals   bool      // the schema calls something a number; see [Contract.scope]
	original   *Contract // that this one has its compiled parts from; nil if they are its own
}

// Adapter names the kind and build that will send.
func (c *Contract) Adapter() events.Adapter {
	return events.Adapter{Kind: c.Kind, Build: c.Kind + "/" + build}
}

// Exposed is the part of a payload that policy and approvers see.
func (c *Contract) Exposed(p Payload) map[string]any {
	out := make(map[string]any, len(c.Exposes))
	fields, _ := p.value.(map[string]any)
	for _, name := range c.Exposes {
		if v, ok := fields[name]; ok {
			out[name] = v
		}
	}
	return out
}

// Lacks reports a field that no payload of the operation can have.
func (c *Contract) Lacks(field string) bool {
	_, named := c.fields.types[field]
	return c.fields.closed && !named
}

// Versions are those that an operation has had.
type Versions []*Contract

// VersionsOf picks those of one operation.
func VersionsOf(contracts []*Contract, name events.OperationName) (all Versions) {
	for _, c := range contracts {
		if c.Name == name {
			all = append(all, c)
		}
	}
	return all
}

// Lack reports a field that no payload of any of them can have.
func (all Versions) Lack(field string) bool {
	return !slices.ContainsFunc(all, func(c *Contract) bool { return !c.Lacks(field) })
}

// Free reports a unit that none of them costs.
func (all Versions) Free(unit string) bool {
	return !slices.ContainsFunc(all, func(c *Contract) bool { return slices.Contains(c.Units, events.Unit(unit)) })
}

// Requires reports a field that every payload of the operation has.
func (c *Contract) Requires(field string) bool { return slices.Contains(c.fields.required, field) }

// TypeOf is the type that the schema names for a field; empty if it names none, or several.
func (c *Contract) TypeOf(field string) string { return c.fields.types[field] }

// ExposedOf is that part of a prepared effect's payload. Of a protected one it is
// what the log keeps; nil if that cannot be read.
func (c *Contract) ExposedOf(p *events.Prepared) map[string]any {
	kept := p.Payload
	if p.PayloadRef != "" {
		kept = p.Exposed
	}
	payload, err := ParsePayload(kept)
	if err != nil {
		return nil
	}
	return c.Exposed(payload)
}

// Lifetime is the longest life of a binding; with a precondition, not longer than
// that is worth anything.
func (c *Contract) Lifetime(conditional bool) time.Duration {
	if p := c.Precondition; conditional && p != nil && p.Validity > 0 {
		return min(c.Expires, p.Validity)
	}
	return c.Expires
}

// MinFormat returns the lowest log format in which the contract can be registered.
func (c *Contract) MinFormat() int {
	for format := 1; format < c.Format; format++ {
		if _, err := CompileIn(format, c.File, []byte(c.Text)); err == nil {
			return format
		}
	}
	return c.Format
}

// Compile reads a contract as a log of the newest format holds it. The error is
// [Faults]; file is how they name the text.
func Compile(file string, source []byte) (*Contract, error) {
	return CompileIn(events.NewestLogFormat, file, source)
}

// CompileIn reads a contract as a log holds it that was in this format when the contract
// was registered: it means for ever what it meant then.
func CompileIn(format int, file string, source []byte) (*Contract, error) {
	if c := shared(format, file, source, false); c != nil {
		return c, nil
	}
	if c, err := propose(format, file, source); err == nil { // as nearly every text that was registered
		return c, nil
	}
	c, err := (&compiler{file: file, format: format}).compile(source)
	if err == nil {
		share(format, c, false)
	}
	return c, err
}

// Propose reads a contract that the owner proposes. It refuses more than [Compile]:
// what was registered once stays what it is.
func Propose(file string, source []byte) (*Contract, error) {
	text, err := events.PlainText(source)
	var letter *events.NotUTF8Error
	switch {
	case errors.As(err, &letter):
		return nil, Faults{{File: file, Line: letter.Line, Column: 1, Message: letter.Says()}}
	case err != nil:
		return nil, Faults{{File: file, Line: 1, Column: 1, Message: err.Error()}}
	}
	return propose(events.NewestLogFormat, file, events.SavedAnew(text))
}

func propose(format int, file string, source []byte) (*Contract, error) {
	if c := shared(format, file, source, true); c != nil {
		return c, nil
	}
	c, err := (&compiler{file: file, format: format, proposed: true}).compile(source)
	if err == nil {
		share(format, c, true)
	}
	return c, err
}

func (c *compiler) compile(source []byte) (*Contract, error) {
	var out *Contract
	if root := c.parse(source); root != nil {
		out = c.contract(root)
		out.Text, out.File = string(source), c.file
		if len(c.faults) == 0 { // else the values may not be JSON
			doc := root.json().(map[string]any)
			doc["v"] = int64(events.Format)
			out.Digest = events.DigestOf(doc)
		}
	}
	if err := c.err(); err != nil {
		return nil, err
	}
	return out, nil
}

func (c *compiler) contract(root *node) *Contract {
	keys := c.known([]string{"name", "version", "description", "input", "resource", "exposes", "cost", "expires", "timeout",
		"concurrency", "payload", "adapter", "secrets", "precondition", "idempotency", "outcomes", "reconcile", "preview"}, "audit", "cleanup", "format")
	s := c.section(root, c.since3(keys, "rate", "on_unreachable", "response_keep", "return_response")...)
	c.integer(s.get("format"), 1, 1, 1) // of the file: there is one
	out := &Contract{
		Format:      c.format,
		Name:        events.OperationName(c.token(s.need("name"))),
		Version:     c.integer(s.need("version"), 1, events.MaxAmount, 0),
		Expires:     c.duration(s.get("expires"), time.Second, maxExpires, DefaultExpires),
		Timeout:     c.duration(s.get("timeout"), time.Millisecond, maxTimeout, DefaultTimeout),
		Concurrency: int(c.integer(s.get("concurrency"), 1, maxConcurrency, DefaultConcurrency)),
		Payload:     PayloadPlain,
		Priced:      s.get("cost") != nil,
		Exposes:     c.names(s.get("exposes"), maxNames, func(string) bool { return true }, ""),
		Secrets:     c.names(s.get("secrets"), maxNames, secretName.MatchString, "a name such as CHARGE_TOKEN"),
	}
	if n := s.get("description"); n != nil {
		out.Description = c.str(n)
	}
	if n := s.get("payload"); n != nil {
		out.Payload = c.oneOf(n, PayloadPlain, PayloadProtected)
	}
	if out.graph, out.Input = c.input(s.need("input")); out.graph != nil {
		out.schema = out.graph.root
	}
	c.inputSchema = s.get("input")
	out.fields = fieldsOf(s.get("input"))
	c.exposable(s.get("exposes"), s.get("input"))
	out.refs = c.references(s.get("input"), s.get("exposes"))
	out.decimals = c.decimals && c.format >= 2
	l := &language{secrets: out.Secrets, refs: out.refs, proposed: c.proposed, format: c.format}
	out.resource = c.target(s.need("resource"), l, seeInBound, out.Exposes, segmentEscape)
	c.costs(out, s.get("cost"), l)
	c.demands(out, s)
	c.adapter(out, s, l)
	c.unfounded = out.Exec != nil && out.Exec.Guarantees == ""
	out.outcomes = c.rules(s.get("outcomes"), l, ruleOutcome)
	c.reconcile(out, s.get("reconcile"), l)
	out.Preview = c.preview(s.get("preview"), l, out.Exposes)
	c.pacing(out, s)
	c.keeping(out, s)
	c.checkSecretsUsed(out, s.get("secrets"))
	out.referenceUses, out.secretUses, out.warnings = l.referenceUses, c.secretUses, c.warnings
	out.sampled = l.sampled
	out.promise()
	return out
}

var secretName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]{0,63}$`)

func segmentEscape(string) func(string) (string, error) { return escapeSegment }

// exposable refuses to expose a field that no payload can have: it would hide a
// misspelled name from policy.
func (c *compiler) exposable(exposes, input *node) {
	known := fieldsOf(input)
	if exposes == nil || !known.closed {
		return
	}
	for _, item := range exposes.items {
		if _, named := known.types[item.text]; item.shape == text && !named {
			c.fault(item, "input has no property of this name")
		}
	}
}

// fields are what a schema says of the members of a payload.
type fields struct {
	closed   bool              // there are no others
	types    map[string]string // by name
	required []string
}

func fieldsOf(input *node) fields {
	out := fields{types: map[string]string{}}
	if input == nil {
		return out
	}
	if named := input.get("properties"); named != nil {
		for _, f := range named.fields {
			out.types[f.name] = ""
			if t := f.value.get("type"); t != nil {
				out.types[f.name] = t.text
			}
		}
	}
	if required := input.get("required"); required != nil {
		for _, item := range required.items {
			out.required = append(out.required, item.text)
		}
	}
	more := input.get("additionalProperties")
	out.closed = more != nil && more.value == false && input.get("patternProperties") == nil
	return out
}

// target compiles a template that says what is acted on: whatever it takes from
// the payload must be exposed (O4).
func (c *compiler) target(n *node, l *language, s sight, exposes []string, escape func(string) func(string) (string, error)) *template {
	if n == nil {
		return nil
	}
	t := c.templateAt(n, l, s, escape)
	if t == nil {
		return nil
	}
	for _, p := range t.parts {
		if p.program == nil {
			continue
		}
		if p.program.whole {
			c.fault(n, "it uses the payload as a whole: name each field, as in payload.account")
		}
		for _, name := range p.program.fields {
			if !slices.Contains(exposes, name) {
				c.fault(n, "payload.%s is used here and must be in exposes", name)
			}
		}
	}
	return t
}

// Resource is the actual target of the effect.
func (c *Contract) Resource(p Payload) (string, error) {
	out, err := c.resource.render(c.scope(Input{Payload: p}), &segments{})
	if err != nil {
		return "", fmt.Errorf("resource: %w", err)
	}
	if len(out) > maxResource {
		return "", fmt.Errorf("resource: longer than %d bytes", maxResource)
	}
	return out, nil
}

// maxResource bounds the target, in bytes.
const maxResource = 1024
