package proxy

import "nodelet.dev/nodelet/internal/network/services"

// States returns the Services that this node serves, with their addresses and pods.
func (p *Proxy) States() []services.State { return p.resolve() }
