package embedded

import (
	"context"

	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
)

// Options configures a node. Zero values select the defaults. Most programs set only Data, Listen
// and Logger. [site.Options] describes each field.
type Options = site.Options

// InitOptions configures [Init]. Most programs set only Data, the new data directory.
// [offline.InitOptions] describes each field.
type InitOptions = offline.InitOptions

// InitResult describes the ledger that [Init] created.
type InitResult = offline.InitResult

// Init creates a new ledger, including its data directory, keys, streams, first entries and anchor.
// It fails if the directory already contains a ledger. If it is interrupted, calling it again resumes
// the work.
func Init(ctx context.Context, o InitOptions) (InitResult, error) { return offline.Init(ctx, o) }
