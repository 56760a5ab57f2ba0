package wire

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

// On an external server, a user can have any reply or readable message delivered to an executor.
// Executors, including released ones, recognize a request by these two members.
func TestOnlyExecRequestHasVersionAndDeadline(t *testing.T) {
	hasBoth := func(message reflect.Type) bool {
		var names []string
		for _, field := range reflect.VisibleFields(message) {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			names = append(names, name)
		}
		return slices.Contains(names, "v") && slices.Contains(names, "deadline")
	}
	if !hasBoth(reflect.TypeFor[ExecRequest]()) {
		t.Error("ExecRequest lacks v or deadline, want both")
	}
	others := []reflect.Type{reflect.TypeFor[Authority](), reflect.TypeFor[ErrorReply](), reflect.TypeFor[Denial](),
		reflect.TypeFor[events.Event](), reflect.TypeFor[events.Entry]()}
	for _, verb := range Verbs() {
		for _, reply := range verb.Spec().Replies {
			others = append(others, reply.Type)
		}
	}
	for _, message := range others {
		if hasBoth(message) {
			t.Errorf("%v has both v and deadline, want at most one", message)
		}
	}
}
