package projector

import "github.com/effectd/effectd/events/tiertest"

func init() { tiertest.Rapid(tiertest.Pick(10, 30, 100)) }
