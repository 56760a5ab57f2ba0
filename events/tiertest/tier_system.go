//go:build system && !soak

package tiertest

const current = systemTier
