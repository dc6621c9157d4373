package network

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
)

const (
	headerBytes = 4 // struct nfgenmsg
	// overflowPause and failurePause delay the next subscription after lost notifications and other errors.
	overflowPause = 100 * time.Millisecond
	failurePause  = time.Minute
)

// Generation returns the ruleset's generation ID, which each nftables transaction increments.
func Generation() (uint32, error) {
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return 0, fmt.Errorf("cannot connect to nftables: %w", err)
	}
	defer func() { _ = conn.Close() }()
	replies, err := conn.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.NFNL_SUBSYS_NFTABLES<<8 | unix.NFT_MSG_GETGEN, Flags: netlink.Request},
		Data:   make([]byte, headerBytes),
	})
	if err != nil {
		return 0, fmt.Errorf("cannot read the nftables generation: %w", err)
	}
	for _, m := range replies {
		if id, found := generationOf(m); found {
			return id, nil
		}
	}
	return 0, errors.New("cannot read the nftables generation: the reply has none")
}

// watch calls changed with the generation of each transaction that modifies a table, until ctx
// ends. It also reports the current generation at the start and whenever notifications were lost.
//
// The monitor of google/nftables does not fit: it omits the table of set elements, and buffers
// whole transactions of other programs.
func watch(ctx context.Context, family uint8, table string, changed func(generation uint32)) {
	for ctx.Err() == nil {
		pause := overflowPause
		if err := subscribe(ctx, family, table, changed); ctx.Err() == nil && !errors.Is(err, unix.ENOBUFS) {
			klog.V(1).InfoS("Cannot watch nftables", "table", table, "err", err)
			pause = failurePause
		}
		host.Sleep(ctx, pause)
	}
}

func subscribe(ctx context.Context, family uint8, table string, changed func(uint32)) error {
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, &netlink.Config{Groups: 1 << (unix.NFNLGRP_NFTABLES - 1)})
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	current, err := Generation()
	if err != nil {
		return err
	}
	changed(current)
	for touched := false; ; {
		messages, err := conn.Receive()
		if err != nil {
			return err
		}
		for _, m := range messages {
			if id, last := generationOf(m); !last {
				touched = touched || unix.ByteSliceToString(attribute(m, unix.NFTA_TABLE_NAME)) == table && m.Data[0] == family
			} else if touched {
				touched = false
				changed(id)
			}
		}
	}
}

// generationOf decodes the message that ends a transaction.
func generationOf(m netlink.Message) (id uint32, found bool) {
	if m.Header.Type&0xff == unix.NFT_MSG_NEWGEN {
		if value := attribute(m, unix.NFTA_GEN_ID); len(value) == 4 {
			return binary.BigEndian.Uint32(value), true
		}
	}
	return 0, false
}

// attribute returns an attribute of a message, or nil. Chains, rules, sets and elements name their
// table with the same number as NFTA_TABLE_NAME.
func attribute(m netlink.Message, number uint16) []byte {
	d, err := netlink.NewAttributeDecoder(m.Data[min(headerBytes, len(m.Data)):])
	for err == nil && d.Next() {
		if d.Type() == number {
			return d.Bytes()
		}
	}
	return nil
}

// MasqueradeMark is the conntrack mark of connections that a Service sends to another machine, and of DNS
// queries. kube-proxy, which never runs beside nodelet's Services, uses the same bit as a packet mark.
const MasqueradeMark = "0x4000"
