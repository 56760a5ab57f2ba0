package duration

import "github.com/effectd/effectd/events/tiertest"

func init() { tiertest.Rapid(100) }
