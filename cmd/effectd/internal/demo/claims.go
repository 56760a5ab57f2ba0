package demo

import (
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events/base/hint"
)

// A Claim is a statement that the demo makes about effectd's behavior, together with the result of
// checking it.
type Claim struct {
	Chapter int    `json:"chapter"`
	Text    string `json:"claim"`
	OK      bool   `json:"ok"`
	Want    string `json:"want"`
	Got     string `json:"got"`
}

// A FalseClaimError is returned when one of the demo's claims turns out to be false. The demo stops
// at the first such claim.
type FalseClaimError struct{ Claim }

func (f *FalseClaimError) Error() string {
	return fmt.Sprintf("%s: expected %s, got %s", f.Text, f.Want, f.Got)
}

// checkClaim checks and reports a claim. It returns a [FalseClaimError] if got differs from want.
func checkClaim[T comparable](s *demoState, text string, want, got T) error {
	c := Claim{s.chapter, text, want == got, fmt.Sprint(want), fmt.Sprint(got)}
	s.Output.Claim(c)
	if !c.OK {
		return &FalseClaimError{c}
	}
	s.claims++
	return nil
}

func (s *demoState) printf(format string, args ...any) { s.Output.Line(fmt.Sprintf(format, args...)) }

// checkAll runs checks in order, and stops at the first error.
func checkAll(checks ...func() error) error {
	for _, check := range checks {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

// expect returns a function that calls [checkClaim] with the given arguments, for use with
// [checkAll].
func expect[T comparable](s *demoState, text string, want, got T) func() error {
	return func() error { return checkClaim(s, text, want, got) }
}

func (s *demoState) beginChapter(title string) {
	s.chapter++
	s.printf("\n%d  %s", s.chapter, title)
}

func (s *demoState) printSummary(took time.Duration, keep bool) {
	s.printf("\nAll %d claims hold. The demo took %s.", s.claims, words.Duration(took))
	if keep {
		s.printf("The ledger is in %s. To explore it: effectd serve --data %s", s.data, hint.Quote(s.data))
	} else {
		s.printf("All temporary files have been removed. To create your own ledger, run: effectd init")
	}
}
