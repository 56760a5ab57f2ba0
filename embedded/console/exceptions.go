package console

import (
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// maxExceptionsPerPage limits the responses that a page reads to show the types of exceptions.
const maxExceptionsPerPage = 500

// hasGroup reports whether x is an unknown call. A guarded call does not count, because its response is a
// tool's result.
func hasGroup(x *wire.Effect) bool {
	return x.ByCaller && !x.Guarded && x.State == wire.StateUnknown
}

// mayHaveException reports whether x is a call that has begun, and whose function has not returned a result.
func mayHaveException(x *wire.Effect) bool {
	hasReturned := x.Outcome == events.OutcomeSucceeded && x.Reason == events.ReasonReported
	return x.ByCaller && x.SentAt != 0 && x.State != wire.StateDispatched && !hasReturned
}

// checkExceptionAccess returns the reason why this request cannot read exceptions, or nil.
func (v *userRequest) checkExceptionAccess() *wire.Error {
	switch {
	case v.past != nil:
		return wire.NewError(wire.InvalidRequest, "exceptions are known only for the present")
	case !v.canUseVerb(wire.EffectResponse):
		return v.newRoleError()
	}
	return nil
}

// readException returns the text of a call's exception, which is empty if none is kept.
func (v *userRequest) readException(x *wire.Effect) (string, *wire.Error) {
	kept, refusal := call[*wire.Response](v, wire.EffectResponse, wire.ResponseRequest{EffectID: x.EffectID})
	switch {
	case refusal == nil:
		return kept.Body, nil
	case refusal.Code == wire.NoResponse:
		return "", nil
	}
	return "", refusal
}

// tryReadException reads the exception of an unknown call, unless the page has reached its limit. A failure
// uses up that limit, because each further read could wait for a timeout.
func (v *userRequest) tryReadException(x *wire.Effect) (text string, isRead bool) {
	if !hasGroup(x) || v.exceptionReads >= maxExceptionsPerPage || v.checkExceptionAccess() != nil {
		return "", false
	}
	v.exceptionReads++
	text, refusal := v.readException(x)
	if refusal != nil {
		v.exceptionReads = maxExceptionsPerPage
	}
	return text, refusal == nil
}

// ExceptionType returns the type of an unknown call's exception with any status, or "" if that was not read.
func (v *userRequest) ExceptionType(x *wire.Effect) string {
	if text, isRead := v.tryReadException(x); isRead {
		return strings.TrimSuffix(words.ExceptionSubgroup(text), "/none")
	}
	return ""
}

// filterByException wraps add so that it gets only the unknown calls of one group or subgroup.
func (v *userRequest) filterByException(name string, add func(*wire.Effect) error) func(*wire.Effect) error {
	return func(x *wire.Effect) error {
		if !hasGroup(x) {
			return nil
		}
		switch text, refusal := v.readException(x); {
		case refusal != nil:
			return refusal
		case words.ExceptionType(text) != name && words.ExceptionSubgroup(text) != name:
			return nil
		}
		return add(x)
	}
}

// An exceptionGroup has the unknown calls of one operation whose exceptions have one type and status.
type exceptionGroup struct {
	Type    string // the name that selects no other calls
	Oldest  *wire.Effect
	Example string // the exception of Oldest
	Count   int
	Running int // the calls that may still be running
}

// groupByException adds x to its group in the incident, if it is a call and the user may read exceptions.
func (v *userRequest) groupByException(i *incident, x *wire.Effect) {
	text, isRead := v.tryReadException(x)
	if !isRead {
		if hasGroup(x) && v.checkExceptionAccess() == nil {
			i.Ungrouped++
		}
		return
	}
	name := words.ExceptionSubgroup(text)
	n := slices.IndexFunc(i.Exceptions, func(g *exceptionGroup) bool { return g.Type == name })
	if n < 0 {
		n, i.Exceptions = len(i.Exceptions), append(i.Exceptions, &exceptionGroup{Type: name, Oldest: x, Example: text})
	}
	i.Exceptions[n].Count++
	if x.MayBeRunning {
		i.Exceptions[n].Running++
	}
}

// shortenGroupNames names each group by its type alone, unless a call of that type has a status.
func shortenGroupNames(groups []*exceptionGroup) {
	for _, g := range groups {
		name := words.ExceptionType(g.Example)
		hasStatus := func(h *exceptionGroup) bool { return strings.HasPrefix(h.Type, name+"/") && h.Type != name+"/none" }
		if !slices.ContainsFunc(groups, hasStatus) {
			g.Type = name
		}
	}
}

// HasSent reports whether the library observed a send in the group's calls.
func (g *exceptionGroup) HasSent() bool {
	return strings.HasSuffix(words.ExceptionType(g.Example), "+sent")
}

// ExportURL returns the address of the group's file.
func (g *exceptionGroup) ExportURL() string {
	return "/effects.csv?" + url.Values{"state": {"unknown"}, "operation": {string(g.Oldest.Operation)}, "exception": {g.Type}}.Encode()
}

// File returns the name of that file.
func (g *exceptionGroup) File() string { return nameGroupFile(g.Oldest.Operation, g.Type) + ".csv" }

// unsafeInFileName matches the characters that a browser may replace, or a shell may interpret.
var unsafeInFileName = regexp.MustCompile(`[^\pL\pN_.+-]`)

func nameGroupFile(operation events.OperationName, exception string) string {
	return unsafeInFileName.ReplaceAllString("unknown_"+string(operation)+"_"+exception, "-")
}
