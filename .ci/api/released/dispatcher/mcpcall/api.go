package mcpcall

import (
	context "context"
	httpcall "github.com/effectd/effectd/dispatcher/httpcall"
	sent "github.com/effectd/effectd/dispatcher/internal/sent"
	events "github.com/effectd/effectd/events"
	jsontext "github.com/go-json-experiment/json/jsontext"
	time "time"
)

type Answer struct {
	Sent    sent.Sent
	Status  int
	Body    []byte
	Headers map[string]string
	Reason  events.Reason
	Detail  string
}

const Answered sent.Sent = 2

var ErrUnauthorized error

type Listing struct {
	Tools        []Tool
	Instructions string
	HasResources bool
	HasPrompts   bool
}

const Lost sent.Sent = 0
const NotSent sent.Sent = 1

type Pool struct {
	Now      func() time.Time
	Shutdown error
	_        []int
}

func (*Pool) Open(ctx context.Context, server Server, deadline time.Time) (*Session, error) { panic(0) }
func (*Pool) Restart(label string)                                                          { panic(0) }
func (*Pool) Close()                                                                        { panic(0) }

type Server struct {
	ID             string
	Credential     string
	Operation      string
	Version        int64
	ReusesToolList bool
	HangsAfter     time.Duration
	Label          string
	Command        []string
	Dir            string
	Env            []string
	Post           func(ctx context.Context, call httpcall.Call, opts httpcall.Options) httpcall.Answer
}

type Session struct {
	Tools []Tool
	_     []int
}

func (*Session) Listing() Listing { panic(0) }
func (*Session) Close()           { panic(0) }
func (*Session) Call(ctx context.Context, tool Tool, arguments []byte, deadline time.Time) Answer {
	panic(0)
}

type Tool struct {
	Name        string         `json:"name"`
	Description string         `json:"description"`
	InputSchema jsontext.Value `json:"inputSchema"`
	Annotations struct {
		ReadOnlyHint any "json:\"readOnlyHint\""
	} `json:"annotations"`
	Execution  jsontext.Value `json:"execution"`
	Definition jsontext.Value `json:"-"`
}

func (Tool) RequiresTask() bool          { panic(0) }
func (Tool) SchemaSHA256() events.Digest { panic(0) }
