package tracecontext

import (
	"strings"
	"testing"
)

func TestExtract(t *testing.T) {
	const parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	long := "a=" + strings.Repeat("x", 250) + ",b=" + strings.Repeat("y", 250)
	for _, c := range []struct {
		header        map[string][]string
		parent, state string
	}{
		{map[string][]string{"Traceparent": {parent}}, parent, ""},
		{map[string][]string{"TRACEPARENT": {parent}, "traceparent": {parent}, "TraceState": {"a=1", "b=2"}}, parent, "a=1,b=2"},
		{map[string][]string{"traceparent": {parent}, "tracestate": {"no member"}}, parent, ""},
		{map[string][]string{"traceparent": {parent}, "tracestate": {long + ",c=0123456789"}}, parent, long},
		{map[string][]string{"traceparent": {"invalid"}, "tracestate": {"a=1"}}, "", ""},
	} {
		got := Headers(Extract(t.Context(), c.header))
		if Value(got, Header) != c.parent || Value(got, StateHeader) != c.state {
			t.Errorf("%v is passed on as %v", c.header, got)
		}
	}
}
