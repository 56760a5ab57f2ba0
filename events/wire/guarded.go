package wire

import (
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
)

// These are the operations of `effectd guard`. Only an executor who is given one of them by name may
// subscribe to its [GuardSubject].
const (
	GuardOperation        events.OperationName = "guard"         // a write that needs approval
	GuardAllowedOperation events.OperationName = "guard-allowed" // a write under --allow
)

// A GuardedCall is the payload of an effect that `effectd guard` requests: one call of an MCP tool.
// The effect's resource is "SERVER/TOOL".
type GuardedCall struct {
	Server string `json:"server"` // the guard's --name
	Tool   string `json:"tool"`
	// Arguments is the JSON text that the server receives. It is text, because canonical JSON would
	// change numbers. It is absent if the arguments of an allowed call do not fit in a record.
	Arguments string `json:"arguments,omitzero"`
	// ArgumentsSHA256 identifies the arguments, whatever their spacing and the order of their members.
	ArgumentsSHA256 events.Digest `json:"arguments_sha256"`
	// Directory is the working directory of the guard and its server.
	Directory string `json:"directory"`
	// URL is the scheme and host of a remote server. A path or query may contain a credential.
	URL string `json:"url,omitzero"`
	// Roots are the URIs of the roots that the client has given the server.
	Roots []string `json:"roots,omitempty"`
	// Session identifies the guard's process, which alone can perform the call. If the call repeats one
	// whose result was lost, " repeats " and that effect's ID follow, because the contracts that ledgers
	// have stored allow no further member. Otherwise [UnmatchedAskMark] and a name can follow.
	Session string `json:"session"`
}

// UnmatchedAskMark precedes a name in --ask that no guarded server has, in [GuardedCall.Session].
const UnmatchedAskMark = " has unmatched --ask "

// DescribeUnmatchedAsk returns why the call needs approval if its session has an [UnmatchedAskMark], and
// otherwise "".
func (c GuardedCall) DescribeUnmatchedAsk() string {
	_, name, isUnmatched := strings.Cut(c.Session, UnmatchedAskMark)
	if !isUnmatched {
		return ""
	}
	name = hint.Quote(name)
	return "--ask " + name + " names no tool that a guarded server has listed, so every write needs approval. Start the server that has the tool, " +
		"or replace the name in the client's configuration with `effectd guard FILE --forget " + name + " --ask TOOL --write` and restart the client"
}

// GuardSubject returns the subject on which the guard that has admitted an effect receives it.
func GuardSubject(t events.Tenant, o events.OperationName, id events.EffectID) string {
	return ExecSubject(t, o) + ".to." + string(id)
}
