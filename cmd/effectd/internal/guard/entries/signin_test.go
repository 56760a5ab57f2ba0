package entries

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/guard/remote"
)

func TestOnlySignsInToAGuardedServerAgain(t *testing.T) {
	var contacted []string
	var failure error
	o := newOptions()
	o.Connect = func(s remote.Options) error {
		contacted = append(contacted, fmt.Sprintln(s.Name, s.URL, s.Header, s.Client))
		return failure
	}
	guarded, _ := mustGuard(t, fileOf(`{"url":"https://h.test/?k=$KEY","headers":{"K":"$KEY"},"oauth":{"clientId":"c","callbackPort":7,"scopes":["a","b"]}}`), o)
	mustGuard(t, guarded, o)
	o.Only, failure = []string{"s"}, errors.New("nobody signed in")
	got, r := mustGuard(t, guarded, o)
	if len(contacted) != 2 || contacted[0] != contacted[1] {
		t.Errorf("connections = %q, want the same one twice", contacted)
	}
	if got != guarded || !strings.Contains(fmt.Sprint(r[0].Warnings), "nobody signed in") {
		t.Errorf("Guard() = %s, %+v, want no change and a warning", got, r[0])
	}
}
