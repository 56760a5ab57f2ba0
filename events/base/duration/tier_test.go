package duration

import "github.com/effectd/effectd/events/testkit/tiertest"

func init() { tiertest.Rapid(100) }
