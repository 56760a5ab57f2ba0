package words

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// ResumeCommand returns the command line that resumes a paused scope.
func ResumeCommand(s wire.PauseScope) string { return suggestResume(s).String() }

func suggestResume(s wire.PauseScope) hint.Command {
	if flag, name := s.Selector(); name != "" {
		return hint.New("resume", "--%s %s", flag, name)
	}
	return hint.New("resume", "")
}

// ResumeWarnings describes the waiting work in a scope that is bound to an older version or secret, with its
// remedies. `operations` are the registered names, and `first` returns the first effect of a list, or nil.
func ResumeWarnings(s wire.PauseScope, operations []events.OperationName, first func(wire.ListRequest) *wire.Effect) (all []string) {
	warn := func(f wire.EffectFilter, describe func(*wire.Effect) string) {
		f.Principal = s.Principal
		r := wire.ListRequest{State: string(wire.StateAdmitted), Operation: s.Operation, TaskID: s.TaskID, Subtasks: s.TaskID != "", EffectFilter: f}
		found := first(r)
		if found == nil {
			return
		}
		all = append(all, describe(found))
		for _, name := range operations {
			if s.Operation != "" || name == found.Operation {
				continue
			}
			r.Operation = name
			if x := first(r); x != nil {
				all = append(all, describe(x))
			}
		}
	}
	warn(wire.EffectFilter{ForReplace: true, Cause: wire.AttentionCause(wire.HeldByPause)}, describeOlderVersion)
	warn(wire.EffectFilter{ForRetry: true, Cause: wire.AttentionCause(events.ReasonCredentialChanged)}, describeOlderSecret)
	return all
}

func describeOlderVersion(x *wire.Effect) string {
	text := "paused effects of " + string(x.Operation) + " are bound to an older version, which a resume does not change; "
	if x.Attention != nil && x.Attention.NoRetry != "" {
		text += "only its producer can change effect " + string(x.EffectID) + ", because " + x.Attention.NoRetry + "; "
	}
	return text + "while they are paused or failing, this moves those that fit to the newest version (add --cause paused " +
		"to leave out other work that needs attention): effectd retry --replace --operation " + string(x.Operation)
}

func describeOlderSecret(x *wire.Effect) string {
	return "waiting effects of " + string(x.Operation) + " are bound to an older secret, so they will end unsent; after the resume, " +
		"this sends them with the current one: effectd retry --operation " + string(x.Operation) + " --cause credential_changed"
}
