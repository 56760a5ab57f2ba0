package operation

import (
	events "github.com/effectd/effectd/events"
	time "time"
)

type Call struct {
	Method string
	URL    string
	Header [][2]string
	Body   []byte
}

type Contract struct {
	Name         events.OperationName
	Version      int64
	Description  string
	Digest       events.Digest
	Text         string
	File         string
	Expires      time.Duration
	Timeout      time.Duration
	Concurrency  int
	Payload      string
	Kind         string
	Exposes      []string
	Secrets      []string
	Units        []events.Unit
	Input        events.Raw
	Exec         *Exec
	Precondition *Precondition
	Idempotency  *Idempotency
	Reconcile    *Reconcile
	Preview      *Preview
	_            []int
}

func (*Contract) HTTPSend(in Input) (Call, error)                                   { panic(0) }
func (*Contract) HTTPQuery(in Input) (Call, error)                                  { panic(0) }
func (*Contract) CheckPrecondition(raw events.Raw) error                            { panic(0) }
func (*Contract) Classify(r Response, in Input) (Verdict, bool)                     { panic(0) }
func (*Contract) ClassifyResubmit(r Response, in Input) (Verdict, bool)             { panic(0) }
func (*Contract) ClassifyQuery(r Response, in Input) (Verdict, bool)                { panic(0) }
func (*Contract) Adapter() events.Adapter                                           { panic(0) }
func (*Contract) Supports() map[string]bool                                         { panic(0) }
func (*Contract) Exposed(p Payload) map[string]any                                  { panic(0) }
func (*Contract) ExposedOf(p *events.Prepared) map[string]any                       { panic(0) }
func (*Contract) Lifetime(conditional bool) time.Duration                           { panic(0) }
func (*Contract) Resource(p Payload) (string, error)                                { panic(0) }
func (*Contract) Credential(secret func(name string) (string, bool)) events.Digest  { panic(0) }
func (*Contract) Bound(p Payload) (events.Amounts, error)                           { panic(0) }
func (*Contract) FileWrite(in Input) (Write, error)                                 { panic(0) }
func (*Contract) Hidden(p Payload) []string                                         { panic(0) }
func (*Contract) Scrub(text string, secret func(name string) (string, bool)) string { panic(0) }
func (*Contract) HTTPPreview(in Input) (Call, error)                                { panic(0) }
func (*Contract) Show(r Response, in Input) (events.Raw, error)                     { panic(0) }
func (*Contract) Validate(p Payload) error                                          { panic(0) }

type Exec struct {
	Argv   []string
	SHA256 events.Digest
}

type Idempotency struct {
	Header           string
	Scope            string
	Retention        time.Duration
	Concurrent       bool
	MismatchRejected bool
	_                int
}

type Input struct {
	Payload        Payload
	Precondition   events.Raw
	Resource       string
	EffectID       events.EffectID
	IdempotencyKey events.IdempotencyKey
	ProviderRef    string
	Secret         func(name string) (string, bool)
}

type Payload struct {
	_ []int
}

func (Payload) Raw() events.Raw { panic(0) }

type Precondition struct {
	Header   string
	Validity time.Duration
	_        int
}

type Preview struct {
	Guarantees   string
	CheckedAgain string
	Timeout      time.Duration
	_            int
}

type Reconcile struct {
	Query                bool
	NotFoundIsConclusive bool
	SettlingWindow       time.Duration
	ResubmitSameKey      bool
	Auto                 bool
	_                    []int
}

type Response struct {
	Status  int64
	Headers map[string]string
	Body    []byte
}

type Verdict struct {
	Rule        string
	Outcome     events.Outcome
	Means       events.Means
	NotFound    bool
	ProviderRef string
	Cost        events.Amounts
	CostInvalid bool
	Named       events.Raw
}

type Write struct {
	Root     string
	Path     string
	Content  []byte
	Mode     uint32
	Expected events.Digest
}
