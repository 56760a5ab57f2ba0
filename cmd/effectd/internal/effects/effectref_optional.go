package effects

import "github.com/effectd/effectd/cmd/effectd/internal/cli"

// An optionalEffectRef is for a command that can also select effects in another way, and validates
// the reference itself. kong calls Validate on exported embedded fields, but does not look into
// unexported ones.
type optionalEffectRef struct{ cli.EffectRef }
