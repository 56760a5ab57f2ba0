package operation

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/effectd/effectd/events"
)

// Adapter kinds.
const (
	KindHTTP = "http"
	KindNATS = "nats"
	KindExec = "exec"
	KindFile = "file"
)

// Payload storage modes (specification section 14).
const (
	PayloadPlain     = "plain"
	PayloadProtected = "protected"
)

// Default values and upper limits for a contract's settings.
const (
	DefaultExpires     = 10 * time.Minute
	DefaultTimeout     = 10 * time.Second
	DefaultConcurrency = 16

	maxExpires     = 30 * 24 * time.Hour
	maxTimeout     = 10 * time.Minute
	maxConcurrency = 1024
	maxRetention   = 10 * 365 * 24 * time.Hour
	maxListItems   = 64 // maximum length of each list of exposed fields, secrets, headers or rules
	maxUnits       = 16
)

// adapterBuild is the version of this package's rendering and classification logic. Every binding
// includes the version, so it must be changed whenever the same input would produce a different
// request.
const adapterBuild = "1"

// A Contract is one compiled version of an operation. It is immutable and safe for concurrent use.
// Sections that the contract does not declare are nil.
type Contract struct {
	Name        events.OperationName
	Version     int64
	Description string
	Digest      events.Digest // digest of the parsed document and its format version
	Text        string        // source text
	// File is the path that the source was read from. It is not part of the contract's identity.
	File string
	// Format is the log format that was in use when the contract was registered. It determines how
	// the source is interpreted.
	Format int

	Expires     time.Duration // maximum lifetime of a binding
	Timeout     time.Duration // timeout for sending one effect
	Concurrency int           // maximum number of concurrent sends
	Payload     string        // [PayloadPlain] or [PayloadProtected]

	Rate               Rate // rate limit for sends, shared by all nodes
	WaitsIfUnreachable bool // whether the contract sets `on_unreachable: wait`
	// HoldAfter is the number of consecutive failed sends after which the other effects wait. It is
	// 0 if they never do.
	HoldAfter int64
	// PerResource is nil unless the contract sets `per_resource`.
	PerResource *ResourcePacing
	// KeepTrying makes the ledger retry a send that provably had no effect.
	KeepTrying     bool
	setsKeepTrying bool // the file has the key, even if it is false
	// pause after this many consecutive unknown outcomes; 0 means never
	PauseAfterUnknown int64
	ResponseKeep      time.Duration // how long a response is kept; see [Contract.ResponseLimit]
	// ResponseKeepDeclared is true if the contract sets `response_keep` explicitly. If it is false,
	// ResponseKeep holds the default value.
	ResponseKeepDeclared bool
	ReturnResponse       bool // if true, all responses are stored and the producer can read them
	ReturnHidden         bool // if true, those responses keep the values of a protected payload

	Kind    string        // adapter kind
	Exposes []string      // payload fields that are visible to the policy and to approvers
	Secrets []string      // names of the declared secrets
	Units   []events.Unit // units of the declared cost, sorted
	Priced  bool          // whether the contract has a `cost` section, even an empty one
	Audit   []string      // names of the values that must be recorded when an effect succeeds
	// names of the conditions that must hold for a success to count as completed
	Cleanup []string
	Input   events.Raw // JSON Schema of the payload

	// ReadOnly is true if the contract declares that the operation has no side effects.
	ReadOnly bool
	// Guarded is true if each effect is a tool call that goes only to the guard which admitted it.
	Guarded bool
	// DeclinesExpected is true if a call that its producer reports as declined needs no attention.
	DeclinesExpected bool
	// Notice is true if an effect only tells somebody about the effects that it refers to.
	Notice bool

	// CredentialIdentity names the account to which every value of the secrets belongs, by the
	// owner's statement. If it is set, permits bind it instead of the values.
	CredentialIdentity string

	MCP          *MCP
	Exec         *Exec
	Precondition *Precondition
	Idempotency  *Idempotency
	Reconcile    *Reconcile
	Preview      *Preview
	Webhook      *Webhook
	Unique       *Unique
	Wrapped      *Wrapped

	schema        *jsonschema.Schema
	graph         *schemaGraph
	fields        schemaFields
	refs          []string // payload fields that refer to other effects
	resource      *template
	cost          []costTerm         // sorted by unit
	send          *request           // set only for the `http` adapter
	file          *fileAdapterConfig // set only for the `file` adapter
	conditions    []condition
	outcomes      []rule
	resubmitRules []rule
	referenceUses []referenceUse
	sampled       []string
	secretUses    []secretUse
	doubts        []Doubt
	expiresKey    Doubt // the place of `expires`; zero if the file does not set it

	// ExplainsNoKey is set if `because` lifts [UniqueDropped].
	ExplainsNoKey bool

	alsoAccept []int64          // the earlier versions that stay open
	exact      func() *Contract // see [compileExact]; only for log format 1

	unsafe *unsafeRules // see [Contract.dangerOf]

	exchangesToken bool // a request exchanges a web identity token

	guarantees    []events.Guarantee
	paced         bool // see [Contract.HonorsRetryAfter]
	hasReturnRule bool
	hasRetryAfter bool // a rule sets `retry_after`
	decimals      bool // the schema uses the type "number"; see [Contract.newScope]
	contents      bool // the schema uses `format`, `contentEncoding` or `contentMediaType`
	// If this contract is a copy of a cached contract, `original` points to the cached contract,
	// with which it shares its compiled parts. Otherwise it is nil.
	original *Contract
}

// Adapter returns the kind and the build version of the adapter that sends this operation's
// effects.
func (c *Contract) Adapter() events.Adapter {
	return events.Adapter{Kind: c.Kind, Build: c.Kind + "/" + adapterBuild}
}

// Exposed returns the fields of p that are visible to the policy and to approvers.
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

// Lacks reports whether the schema forbids the field, so that no valid payload can contain it.
func (c *Contract) Lacks(field string) bool {
	_, named := c.fields.types[field]
	return c.fields.closed && !named
}

// Versions is a list of the versions of one operation.
type Versions []*Contract

// VersionsOf returns the contracts that belong to the named operation.
func VersionsOf(contracts []*Contract, name events.OperationName) (all Versions) {
	for _, c := range contracts {
		if c.Name == name {
			all = append(all, c)
		}
	}
	return all
}

// Lack reports whether every version forbids the payload field.
func (all Versions) Lack(field string) bool {
	return !slices.ContainsFunc(all, func(c *Contract) bool { return !c.Lacks(field) })
}

// Free reports whether none of the versions declares a cost in the given unit.
func (all Versions) Free(unit string) bool {
	return !slices.ContainsFunc(all, func(c *Contract) bool { return slices.Contains(c.Units, events.Unit(unit)) })
}

// Requires reports whether the schema requires the field in every payload.
func (c *Contract) Requires(field string) bool { return slices.Contains(c.fields.required, field) }

// TypeOf returns the type that the schema declares for a payload field. It returns "" if the schema
// declares no type or more than one type for the field.
func (c *Contract) TypeOf(field string) string { return c.fields.types[field] }

// ExposedOf returns the exposed fields of a prepared effect, or nil if they cannot be parsed. If
// the payload is protected, ExposedOf uses the copy of the exposed fields that is recorded in the
// log.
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

// BusinessKeyOfRepeat returns the business key that c would give to a new request with the payload of
// an effect of the version `own`. It returns "" if there is none, or if the key reads a field that a
// protected payload hides.
func (c *Contract) BusinessKeyOfRepeat(own *Contract, p *events.Prepared) string {
	exposer := c
	if p.PayloadRef != "" {
		exposer = own
	}
	key, _ := c.BusinessKeyFor(exposer, exposer.ExposedOf(p))
	return key
}

// Lifetime returns the maximum lifetime of a binding. Pass true for `conditional` if the request
// has a precondition. In that case, the lifetime cannot exceed the time for which the precondition
// is valid.
func (c *Contract) Lifetime(conditional bool) time.Duration {
	if p := c.Precondition; conditional && p != nil && p.Validity > 0 {
		return min(c.Expires, p.Validity)
	}
	return c.Expires
}

// IgnoresStringFormats reports whether the schema has `format` or content keywords that are not
// enforced because the contract was registered in log format 1.
func (c *Contract) IgnoresStringFormats() bool { return c.contents && c.Format < 2 }

// MinFormat returns the lowest log format in which the contract can be registered.
func (c *Contract) MinFormat() int {
	for format := 1; format < c.Format; format++ {
		if _, err := CompileIn(format, c.File, []byte(c.Text)); err == nil {
			return format
		}
	}
	return c.Format
}

// Compile compiles a contract under the rules of the newest log format. If compilation fails, the
// error is of type [Faults]. The `file` argument is the file name to report in those errors.
func Compile(file string, source []byte) (*Contract, error) {
	return CompileIn(events.NewestLogFormat, file, source)
}

// CompileIn compiles a contract that was registered in the given log format. A registered contract
// is always interpreted under the rules of that format.
func CompileIn(format int, file string, source []byte) (*Contract, error) {
	if c := loadCached(format, file, source, false); c != nil {
		return c, nil
	}
	// Try the stricter rules first, because almost every registered contract passes them.
	if c, err := compileProposal(format, file, source); err == nil {
		return c, nil
	}
	c, err := (&compiler{file: file, format: format}).compile(source)
	if err == nil {
		storeCached(format, c, false)
	}
	return c, err
}

// Propose compiles a contract that is about to be registered. It is stricter than [Compile], which
// has to accept every contract that an earlier version of effectd may have registered.
func Propose(file string, source []byte) (*Contract, error) {
	text, err := events.PlainText(source)
	var notUTF8 *events.NotUTF8Error
	switch {
	case errors.As(err, &notUTF8):
		return nil, Faults{{File: file, Line: notUTF8.Line, Column: 1, Message: notUTF8.Says()}}
	case err != nil:
		return nil, Faults{{File: file, Line: 1, Column: 1, Message: err.Error()}}
	}
	return compileProposal(events.NewestLogFormat, file, events.SavedAnew(text))
}

func compileProposal(format int, file string, source []byte) (*Contract, error) {
	if c := loadCached(format, file, source, true); c != nil {
		return c, nil
	}
	c, err := (&compiler{file: file, format: format, proposed: true}).compile(source)
	if err == nil {
		storeCached(format, c, true)
	}
	return c, err
}

func (c *compiler) compile(source []byte) (*Contract, error) {
	var out *Contract
	if root := c.parse(source); root != nil {
		out = c.parseContract(root)
		out.Text, out.File = string(source), c.file
		// skip the digest if there were errors, because the values may not be valid JSON
		if len(c.faults) == 0 {
			doc := root.toJSONValue().(map[string]any)
			doc["v"] = int64(events.Format)
			out.Digest = events.DigestOf(doc)
		}
	}
	if err := c.err(); err != nil {
		return nil, err
	}
	return out, nil
}

func (c *compiler) parseContract(root *node) *Contract {
	keys := c.withFormat2Keys([]string{"name", "version", "description", "input", "resource", "exposes", "cost", "expires", "timeout",
		"concurrency", "payload", "adapter", "secrets", "precondition", "idempotency", "outcomes", "reconcile", "preview"}, "audit", "cleanup", "format")
	keys = c.withFormat4Keys(keys, "conditions", "wrapped", "credential_identity")
	keys = c.withFormat6Keys(c.withFormat5Keys(keys, "hold_after"), "keep_trying")
	keys = c.withFormat7Keys(keys, "declines_expected")
	if c.format >= 8 {
		keys = append(keys, "per_resource")
	}
	if c.format >= 9 {
		keys = append(keys, "also_accept")
	}
	if c.format >= formatWithReasons {
		keys = append(keys, "because")
		c.checkReasons(root.get("because"))
	}
	if c.format >= 9 {
		keys = append(keys, "return_hidden", "notice")
	}
	s := c.parseSection(root, c.withFormat3Keys(keys, "unique", "rate", "on_unreachable", "pause_after_unknown", "read_only", "response_keep", "return_response", "webhook")...)
	c.parseIntValue(s.get("format"), 1, 1, 1) // validate the file format version, which must be 1
	out := &Contract{
		Format:      c.format,
		Name:        events.OperationName(c.parseTokenValue(s.requireField("name"))),
		Version:     c.parseIntValue(s.requireField("version"), 1, events.MaxAmount, 0),
		Concurrency: int(c.parseIntValue(s.get("concurrency"), 1, maxConcurrency, DefaultConcurrency)),
		Payload:     PayloadPlain,
		Priced:      s.get("cost") != nil,
		Exposes:     c.parseNameList(s.get("exposes"), maxListItems, func(string) bool { return true }, ""),
		Secrets:     c.parseNameList(s.get("secrets"), maxListItems, secretNamePattern.MatchString, "a name such as CHARGE_TOKEN"),
	}
	out.unsafe = new(unsafeRules)
	c.parseTimes(out, s)
	out.ExplainsNoKey = isReason(root.get("because").get(string(UniqueDropped)))
	out.alsoAccept = c.parseAlsoAccept(s.get("also_accept"), out.Version)
	if c.format < 2 {
		out.exact = sync.OnceValue(func() *Contract { return compileExact(out) })
	}
	c.refuseSenderKeys(s)
	if n := s.get("description"); n != nil {
		out.Description = c.parseStringValue(n)
	}
	if n := s.get("payload"); n != nil {
		out.Payload = c.parseEnumValue(n, PayloadPlain, PayloadProtected)
	}
	out.graph, out.Input = c.compileInputSchema(c.inputOf(s))
	if out.graph != nil {
		out.schema = out.graph.root
	}
	c.inputSchema = s.get("input")
	out.fields = parseSchemaFields(s.get("input"))
	c.checkExposes(s.get("exposes"), s.get("input"))
	out.refs = c.parseReferenceFields(s.get("input"), s.get("exposes"))
	out.decimals, out.contents = c.decimals && c.expressionFormat() >= 2, c.contents
	l := &exprCompiler{secrets: out.Secrets, refs: out.refs, proposed: c.proposed, format: c.expressionFormat()}
	out.resource = c.compileTargetTemplate(c.resourceOf(s), l, payloadVars, out.Exposes, selectSegmentEscaper)
	out.Unique = c.parseUniqueSection(s.get("unique"), l, out)
	out.conditions = c.parseConditions(s.get("conditions"), l, out.Exposes)
	c.parseCostSection(out, s.get("cost"), l)
	c.parseRequirements(out, s)
	c.parseAdapter(out, s, l)
	c.acceptedOnly = out.Exec != nil && out.Exec.Guarantees == ""
	out.outcomes = c.parseRules(s.get("outcomes"), l, ruleOutcome)
	c.parseReconcile(out, s.get("reconcile"), l)
	out.Preview = c.parsePreview(s.get("preview"), l, out.Exposes)
	out.Webhook = c.parseWebhookSection(s.get("webhook"), l)
	c.parsePacing(out, s)
	c.parseDeclinesExpected(out, s.get("declines_expected"))
	c.parseReadOnly(out, s)
	c.parseReturns(out, s)
	c.parseResponseRetention(out, s)
	c.parseWrappedSection(out, s.get("wrapped"))
	c.parseRenewal(out, s.get("credential_identity"))
	c.checkRootKeyNames(s.get("secrets"))
	c.warnAboutUnusedSecrets(out, s.get("secrets"))
	c.checkStatedWait(out, s.get("expires"))
	c.warnAboutAbsences(out, s.get("reconcile"))
	out.referenceUses, out.secretUses, out.doubts = l.referenceUses, c.secretUses, c.doubts
	out.sampled = l.sampled
	out.computeGuarantees()
	return out
}

var secretNamePattern = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]{0,63}$`)

// checkRootKeyNames keeps a new contract from sending the root key to a service. A registered
// contract must still compile, but no node supplies such a secret.
func (c *compiler) checkRootKeyNames(secrets *node) {
	if secrets == nil || !c.proposed {
		return
	}
	for _, name := range secrets.items {
		if strings.HasPrefix(name.text, "EFFECTD_ROOT_KEY") {
			c.errorf(name, "names that start with EFFECTD_ROOT_KEY are reserved for the root key, which no operation can use")
		}
	}
}

func selectSegmentEscaper(string) func(string) (string, error) { return escapeSegment }

// checkExposes rejects an exposed field that the schema does not allow, because a misspelled name
// would hide the real field from the policy.
func (c *compiler) checkExposes(exposes, input *node) {
	declared := parseSchemaFields(input)
	if exposes == nil || !declared.closed {
		return
	}
	for _, item := range exposes.items {
		if _, named := declared.types[item.text]; item.shape == stringNode && !named {
			c.errorf(item, "the input schema has no property with this name")
		}
	}
}

// schemaFields summarizes the top-level payload fields that a schema declares.
type schemaFields struct {
	closed   bool              // whether the schema forbids undeclared fields
	types    map[string]string // schema type by field name
	required []string
}

func parseSchemaFields(input *node) schemaFields {
	out := schemaFields{types: map[string]string{}}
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

// compileTargetTemplate compiles a template that identifies the target of an effect. Every payload
// field that the template uses must be listed in `exposes` (invariant O4).
func (c *compiler) compileTargetTemplate(n *node, l *exprCompiler, s varSet, exposes []string, escape func(string) func(string) (string, error)) *template {
	if n == nil {
		return nil
	}
	t := c.compileEscapedTemplate(n, l, s, escape)
	if t == nil {
		return nil
	}
	for _, p := range t.parts {
		if p.program != nil {
			c.checkExposed(n, p.program, exposes)
		}
	}
	return t
}

// Resource returns the name of the resource that an effect acts on, by rendering the contract's
// `resource` template with the given payload. It returns "" if there is no template; see
// [Contract.ResourceOfStep].
func (c *Contract) Resource(p Payload) (string, error) {
	if c.resource == nil {
		return "", nil
	}
	out, err := c.resource.render(c.newScope(Input{Payload: p}), &segmentChecker{})
	if err != nil {
		return "", renderError{key: "resource", cause: err}
	}
	if len(out) > maxResourceLen {
		return "", renderError{key: "resource", cause: fmt.Errorf("the value is longer than %d bytes", maxResourceLen)}
	}
	return out, nil
}

// maxResourceLen is the maximum length of a resource, in bytes.
const maxResourceLen = 1024
