package operation

import (
	events "github.com/effectd/effectd/events"
	token "github.com/goccy/go-yaml/token"
	regexp "regexp"
	time "time"
)

func Ambiguity(t *token.Token) string { panic(0) }

type Auth struct {
	Kind             string
	User             Identity
	Password         string
	Grant            string
	TokenURL         string
	Scopes           []string
	Header           string
	ClientID         Identity
	ClientSecret     string
	ClientAuth       string
	Params           [][2]string
	Issuer           Identity
	Key              string
	KeyID            string
	Subject          string
	Audience         string
	Service          string
	Region           string
	AccessKeyID      string
	SecretAccessKey  string
	SessionToken     string
	RoleARN          string
	WebIdentityToken string
	STSURL           string
}

const AuthBasic = "basic"
const AuthOAuth2 = "oauth2"
const AuthSigV4 = "aws_sigv4"

type Call struct {
	Method    string
	URL       string
	Header    [][2]string
	Body      []byte
	Transport *Transport
	Secrets   Held
}

const ClientAuthBasic = "basic"
const ClientAuthBody = "body"

func Comments(source string) (line int, by string)                        { panic(0) }
func Compile(file string, source []byte) (*Contract, error)               { panic(0) }
func CompileIn(format int, file string, source []byte) (*Contract, error) { panic(0) }

type Contract struct {
	Name                 events.OperationName
	Version              int64
	Description          string
	Digest               events.Digest
	Text                 string
	File                 string
	Format               int
	Expires              time.Duration
	Timeout              time.Duration
	Concurrency          int
	Payload              string
	Rate                 Rate
	WaitsIfUnreachable   bool
	HoldAfter            int64
	PauseAfterUnknown    int64
	ResponseKeep         time.Duration
	ResponseKeepDeclared bool
	ReturnResponse       bool
	Kind                 string
	Exposes              []string
	Secrets              []string
	Units                []events.Unit
	Priced               bool
	Audit                []string
	Cleanup              []string
	Input                events.Raw
	ReadOnly             bool
	Guarded              bool
	CredentialIdentity   string
	MCP                  *MCP
	Exec                 *Exec
	Precondition         *Precondition
	Idempotency          *Idempotency
	Reconcile            *Reconcile
	Preview              *Preview
	Webhook              *Webhook
	Unique               *Unique
	Wrapped              *Wrapped
	_                    []int
}

func (*Contract) HTTPSend(in Input) (Call, error)                                           { panic(0) }
func (*Contract) HTTPQuery(in Input) (Call, error)                                          { panic(0) }
func (*Contract) Classify(r Response, in Input) (Verdict, bool)                             { panic(0) }
func (*Contract) ClassifyResubmit(r Response, in Input) (Verdict, bool)                     { panic(0) }
func (*Contract) ClassifyQuery(r Response, in Input) (Verdict, bool)                        { panic(0) }
func (*Contract) HasConditions() bool                                                       { panic(0) }
func (*Contract) CheckConditions(p Payload) error                                           { panic(0) }
func (*Contract) CheckKnownConditions(p Payload) error                                      { panic(0) }
func (*Contract) Adapter() events.Adapter                                                   { panic(0) }
func (*Contract) Exposed(p Payload) map[string]any                                          { panic(0) }
func (*Contract) Lacks(field string) bool                                                   { panic(0) }
func (*Contract) Requires(field string) bool                                                { panic(0) }
func (*Contract) TypeOf(field string) string                                                { panic(0) }
func (*Contract) ExposedOf(p *events.Prepared) map[string]any                               { panic(0) }
func (*Contract) BusinessKeyOfRepeat(own *Contract, p *events.Prepared) string              { panic(0) }
func (*Contract) Lifetime(conditional bool) time.Duration                                   { panic(0) }
func (*Contract) IgnoresStringFormats() bool                                                { panic(0) }
func (*Contract) MinFormat() int                                                            { panic(0) }
func (*Contract) Resource(p Payload) (string, error)                                        { panic(0) }
func (*Contract) BoundText() map[events.Unit]string                                         { panic(0) }
func (*Contract) Bound(p Payload) (events.Amounts, error)                                   { panic(0) }
func (*Contract) ShowsSecrets() bool                                                        { panic(0) }
func (*Contract) ExecEnv(secret func(name string) (string, bool)) (env []string, err error) { panic(0) }
func (*Contract) AsksWithSecrets() bool                                                     { panic(0) }
func (*Contract) AsksWithSentSecrets() bool                                                 { panic(0) }
func (*Contract) HasQuerySecrets() bool                                                     { panic(0) }
func (*Contract) QueryFingerprint(key []byte, secret func(name string) (string, bool)) events.Digest {
	panic(0)
}
func (*Contract) Fingerprint(key []byte, secret func(name string) (string, bool)) events.Digest {
	panic(0)
}
func (*Contract) Credential(secret func(name string) (string, bool)) events.Digest      { panic(0) }
func (*Contract) Hold(secret func(name string) (string, bool)) Held                     { panic(0) }
func (*Contract) FileRoot() string                                                      { panic(0) }
func (*Contract) FileWrite(in Input) (Write, error)                                     { panic(0) }
func (*Contract) Supports() map[string]bool                                             { panic(0) }
func (*Contract) Classifies() bool                                                      { panic(0) }
func (*Contract) Guarantees() []events.Guarantee                                        { panic(0) }
func (*Contract) Withholds(wanted []events.Guarantee) (out []events.Guarantee)          { panic(0) }
func (*Contract) Hidden(p Payload) []string                                             { panic(0) }
func (*Contract) KeyHeader() string                                                     { panic(0) }
func (*Contract) KeySent(key events.IdempotencyKey) events.IdempotencyKey               { panic(0) }
func (*Contract) ParseKeySent(text string) string                                       { panic(0) }
func (*Contract) StatedWait() time.Duration                                             { panic(0) }
func (*Contract) PermitTTLWarnings(ttl time.Duration, remedy string) []Doubt            { panic(0) }
func (*Contract) ToolCall(in Input) (ToolCall, error)                                   { panic(0) }
func (*Contract) HonorsRetryAfter() bool                                                { panic(0) }
func (*Contract) RunQuery(in Input, send func(Call) (Response, error)) (Finding, error) { panic(0) }
func (*Contract) CheckPrecondition(raw events.Raw) error                                { panic(0) }
func (*Contract) CheckPreconditionIn(format int, raw events.Raw) error                  { panic(0) }
func (*Contract) SamplePrecondition(filler string) events.Raw                           { panic(0) }
func (*Contract) HTTPPreview(in Input) (Call, error)                                    { panic(0) }
func (*Contract) Show(r Response, in Input) (events.Raw, error)                         { panic(0) }
func (*Contract) References(exposed map[string]any) (out []Reference)                   { panic(0) }
func (*Contract) ReferenceFields() []string                                             { panic(0) }
func (*Contract) ReadsReferences() bool                                                 { panic(0) }
func (*Contract) ReadsReference(field string) (providerRef bool, result bool)           { panic(0) }
func (*Contract) RequiredValues(field string) (names []string)                          { panic(0) }
func (*Contract) BoundValues(field string, all events.Reference) events.Reference       { panic(0) }
func (*Contract) ReliesOnReferences() bool                                              { panic(0) }
func (*Contract) CheckReferences(p Payload) error                                       { panic(0) }
func (*Contract) RenewsSecret(name string) bool                                         { panic(0) }
func (*Contract) RepeatWarnings() []Fault                                               { panic(0) }
func (*Contract) Lacking(means events.Means, named events.Raw) string                   { panic(0) }
func (*Contract) ResponseLimit(outcome events.Outcome) int                              { panic(0) }
func (*Contract) HoldBound(key []byte, bound events.Digest, secret func(name string) (string, bool), declared func(name string) bool) (Held, bool) {
	panic(0)
}
func (*Contract) HoldQuery(held Held, key []byte, bound events.Digest, secret func(name string) (string, bool), declared func(name string) bool) Held {
	panic(0)
}
func (*Contract) RuleRetries(name string) bool                                         { panic(0) }
func (*Contract) StatedUnits(name string) (units []events.Unit)                        { panic(0) }
func (*Contract) HasResult() bool                                                      { panic(0) }
func (*Contract) RuleTerms(r LoggedResponse) (RuleTerms, bool)                         { panic(0) }
func (*Contract) Validate(p Payload) error                                             { panic(0) }
func (*Contract) ValidateLogged(p Payload) error                                       { panic(0) }
func (*Contract) Scrubber(in Input, tokens ...string) *Scrubber                        { panic(0) }
func (*Contract) Scrub(text string, secret func(name string) (string, bool)) string    { panic(0) }
func (*Contract) CheckSecrets(secret func(name string) (string, bool)) Faults          { panic(0) }
func (*Contract) Findings() []Fault                                                    { panic(0) }
func (*Contract) Unevaluable() Faults                                                  { panic(0) }
func (*Contract) BusinessKey(p Payload) (string, error)                                { panic(0) }
func (*Contract) BusinessKeyFor(own *Contract, exposed map[string]any) (string, error) { panic(0) }
func (*Contract) KeyFieldHiddenBy(own *Contract) string                                { panic(0) }
func (*Contract) UniquePosition() (line int, column int)                               { panic(0) }
func (*Contract) Warnings() []Fault                                                    { panic(0) }
func (*Contract) ClassifyWebhook(r *WebhookRequest, in Input) (Verdict, bool)          { panic(0) }
func (*Contract) OutgoingSecrets() []string                                            { panic(0) }

const DefaultConcurrency = 16
const DefaultExpires time.Duration = 600000000000
const DefaultResponseKeep time.Duration = 604800000000000
const DefaultTimeout time.Duration = 10000000000

type Doubt struct {
	Line    int
	Column  int
	Key     string
	Says    string
	Next    string
	Warning bool
}

const EffectsUnit events.Unit = "effects"

var ErrNameless error
var ErrNoPrecondition error
var ErrPrecondition error
var ErrSecretMissing error
var ErrTooComplex error
var ErrUnbounded error
var ErrUnsendable error
var ErrUnsupported error

type Examination struct {
	Payloads int
	Rules    int
	Untried  []string
	Doubts   []Doubt
}

func Examine(c *Contract) Examination                                       { panic(0) }
func ExamineReferences(c *Contract, others []*Contract, isAll bool) []Doubt { panic(0) }

type Exec struct {
	Argv         []string
	SHA256       events.Digest
	Guarantees   string
	SecretsInEnv bool
}

type Fault struct {
	File    string
	Line    int
	Column  int
	Key     string
	Message string
}

func (Fault) String() string { panic(0) }

type Faults []Fault

func (Faults) Error() string { panic(0) }

type Finding struct {
	Response Response
	Verdict  Verdict
	Matched  bool
	Pages    int
}

func FormerSecret(name string, i int) string { panic(0) }

const GrantClientCredentials = "client_credentials"
const GrantJWTBearer = "jwt_bearer"

type Held map[string]string

func (Held) Value(name string) (string, bool) { panic(0) }
func (Held) Values() []string                 { panic(0) }

type Idempotency struct {
	Header           string
	Scope            string
	Retention        time.Duration
	Concurrent       bool
	MismatchRejected bool
	MismatchReplayed bool
	_                int
}

func (*Idempotency) MismatchHarmless() bool { panic(0) }

type Identity struct {
	Literal string
	Secret  string
}

func (Identity) Value(secret func(name string) (string, bool)) (string, bool) { panic(0) }

type Input struct {
	Payload        Payload
	Precondition   events.Raw
	Resource       string
	EffectID       events.EffectID
	IdempotencyKey events.IdempotencyKey
	ProviderRef    string
	Secret         func(name string) (string, bool)
	SentAt         time.Time
	SentStatus     int64
	Shredded       bool
}

func IsBusinessKey(text string) bool                     { panic(0) }
func KeyFingerprint(key string) string                   { panic(0) }
func KeyHeads(text string) (out []events.IdempotencyKey) { panic(0) }
func KeyIn(text string, key events.IdempotencyKey) bool  { panic(0) }

const KindExec = "exec"
const KindFile = "file"
const KindHTTP = "http"
const KindMCP = "mcp"
const KindNATS = "nats"

type LoggedResponse struct {
	Source   string
	Rule     string
	Status   int64
	Resource string
	Payload  events.Raw
}

type MCP struct {
	Tool         string
	SchemaSHA256 events.Digest
	Command      []string
	Dir          string
	Env          []string
	SecretsInEnv bool
	_            []int
}

const MaxFormerSecrets = 32
const MaxPages = 20
const MaxRetryAfter time.Duration = 600000000000

func Nested(source string, levels int) (line int, column int, deeper bool)     { panic(0) }
func NewWebhookRequest(headers map[string]string, body []byte) *WebhookRequest { panic(0) }
func NormalizeKey(text string) string                                          { panic(0) }
func ParsePayload(raw events.Raw) (Payload, error)                             { panic(0) }

type Payload struct {
	_ []int
}

func (Payload) Raw() events.Raw                                 { panic(0) }
func (Payload) WithReferences(values events.References) Payload { panic(0) }

const PayloadPlain = "plain"
const PayloadProtected = "protected"

type Precondition struct {
	Header   string
	Validity time.Duration
	Required bool
	_        int
}

type Preview struct {
	Guarantees   string
	CheckedAgain string
	Timeout      time.Duration
	_            int
}

func Propose(file string, source []byte) (*Contract, error) { panic(0) }

type Rate struct {
	Count int64
	Per   time.Duration
}

func (Rate) Interval() time.Duration { panic(0) }
func (Rate) String() string          { panic(0) }

type Reconcile struct {
	Query                bool
	NotFoundIsConclusive bool
	SettlingWindow       time.Duration
	ResubmitSameKey      bool
	Auto                 bool
	AutoFor              time.Duration
	_                    []int
}

func (*Reconcile) IsPaged() bool { panic(0) }

type Reference struct {
	Field  string
	Effect events.EffectID
}

type Response struct {
	Status    int64
	Headers   map[string]string
	Body      []byte
	Tokens    []string
	Unframed  bool
	StderrCut bool
}

func (Response) RetryAfter(now time.Time) time.Duration { panic(0) }

type RuleTerms struct {
	Outcome        events.Outcome
	Means          events.Means
	NotFound       bool
	Retry          bool
	HasProviderRef bool
	Units          []events.Unit
	Cost           events.Amounts
	Excluded       bool
}

const SchemeHMAC = "hmac_sha256"
const SchemeStandard = "standard"
const SchemeStripe = "stripe"

type Scrubber struct {
	_ []int
}

func (*Scrubber) Add(values ...string)               { panic(0) }
func (*Scrubber) AddNamed(name string, value string) { panic(0) }
func (*Scrubber) Text(text string) string            { panic(0) }
func (*Scrubber) JSON(raw events.Raw) events.Raw     { panic(0) }
func (*Scrubber) Response(r Response) Response       { panic(0) }

type TLS struct {
	CA   string
	Cert string
	Key  string
}

type ToolCall struct {
	Arguments events.Raw
	Endpoint  *Call
	SecretEnv []string
}

const ToolChanged = "the MCP tool has changed: "

type Transport struct {
	Auth      *Auth
	TLS       TLS
	Proxy     string
	ProxyAuth string
	KeepAlive time.Duration
}

func (*Transport) Secrets() []string { panic(0) }

type Unique struct {
	Key       string
	Within    time.Duration
	Approval  bool
	Approvals int
	Approvers string
	_         int
}

func (*Unique) Pattern() *regexp.Regexp { panic(0) }
func Unquoted(message string) string    { panic(0) }

type Verdict struct {
	Rule         string
	Outcome      events.Outcome
	Means        events.Means
	NotFound     bool
	ProviderRef  string
	Cost         events.Amounts
	CostInvalid  bool
	Named        events.Raw
	Nameless     string
	Lacks        string
	Garbled      bool
	Retry        bool
	Result       events.Raw
	ResultError  string
	Incomplete   string
	NeedsPayload bool
	Aborted      bool
	_            []int
}

func (Verdict) NoMatch() string                                    { panic(0) }
func (Verdict) RetryAfter(r Response, now time.Time) time.Duration { panic(0) }

type Versions []*Contract

func (Versions) Lack(field string) bool                                          { panic(0) }
func (Versions) Free(unit string) bool                                           { panic(0) }
func VersionsOf(contracts []*Contract, name events.OperationName) (all Versions) { panic(0) }

type Violation struct {
	Field   string
	Message string
}

func (*Violation) Error() string { panic(0) }

type Webhook struct {
	Verify      WebhookSignature
	ByReference bool
	_           []int
}

func (*Webhook) Subject(r *WebhookRequest) string     { panic(0) }
func (*Webhook) CheckSubject(r *WebhookRequest) error { panic(0) }
func (*Webhook) MayMatch(r *WebhookRequest) bool      { panic(0) }
func (*Webhook) Proves(o events.Outcome) bool         { panic(0) }

type WebhookRequest struct {
	_ []int
}

type WebhookSignature struct {
	Scheme   string
	Secret   string
	Header   string
	Prefix   string
	Encoding string
}

func (WebhookSignature) Key(secret string) ([]byte, error) { panic(0) }

type Wrapped struct {
	Server       string
	Instructions string
	Definition   string
}

type Write struct {
	Root     string
	Path     string
	Content  []byte
	Mode     uint32
	Expected events.Digest
}
