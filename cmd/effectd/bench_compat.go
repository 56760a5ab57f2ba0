package main

import "github.com/effectd/effectd/cmd/effectd/internal/clierr"

type usage = clierr.UsageError
