package node

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestProgressIsReportedSparinglyWithTheTimeLeft(t *testing.T) {
	var now time.Time
	var got []string
	p := &progressReporter{now: func() time.Time { return now }, report: func(step string, done, _ uint64, left string) {
		got = append(got, fmt.Sprint(step, " ", done, ", ", left))
	}}
	for _, step := range []struct {
		name    string
		seconds uint64
	}{{"read", 1}, {"recover", 200}} {
		for done := range step.seconds + 1 {
			p.update(step.name, done, step.seconds)
			now = now.Add(time.Second)
		}
	}
	want := []string{"recover 1, about 3m left", "recover 5, about 3m left", "recover 13, about 3m left", "recover 29, about 3m left",
		"recover 61, about 2m left", "recover 121, about 1m19s left", "recover 181, about 19s left"}
	if !slices.Equal(got, want) {
		t.Errorf("reports = %q, want %q", got, want)
	}
}
