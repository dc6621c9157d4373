// Package network reserves host ports and watches the packet filter, which nodelet shares with other programs.
//
//   - services computes the addresses, endpoints and names of Services.
//   - proxy writes them to nftables and hosts files.
package network
