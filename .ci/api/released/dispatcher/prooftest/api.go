package prooftest

import (
	context "context"
	events "github.com/effectd/effectd/events"
	testing "testing"
	time "time"
)

const Answer = "the response"

func Check(t *testing.T, adapter string, tests map[string]func(t *testing.T) string) { panic(0) }
func ExpireWhen(t *testing.T, reached func() bool) context.Context                   { panic(0) }

const NoEffect = "no_effect"

func Soon[A any](call func(within time.Duration) A, reached func(A) bool) A { panic(0) }

const Succeeded = "succeeded"

func Unknown(why events.Reason) string { panic(0) }
