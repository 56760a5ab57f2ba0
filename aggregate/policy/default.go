package policy

import _ "embed"

// Default is the initial policy of a new ledger (docs/reference/commands.md).
//
//go:embed default.cedar
var Default string
