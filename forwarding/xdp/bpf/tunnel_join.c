// SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0
/*
 * Passes IP packets between a veth and a VPN device, which has no link layer. Both programs run at TC ingress in a
 * tunnel's namespace, and leave no packet to its IP stack.
 */
#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/pkt_cls.h>

#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

/* The loader sets these. */
const volatile __u32 veth_ifindex = 0;
const volatile __u32 vpn_ifindex = 0;
const volatile __u8 mac_address[ETH_ALEN] = {};

static __always_inline int is_ip(const struct __sk_buff *skb)
{
	return skb->protocol == bpf_htons(ETH_P_IP) || skb->protocol == bpf_htons(ETH_P_IPV6);
}

/* The redirect removes the Ethernet header. It also segments and checksums the frame if the device cannot. */
SEC("classifier")
int tandem_to_vpn(struct __sk_buff *skb)
{
	return is_ip(skb) ? bpf_redirect(vpn_ifindex, 0) : TC_ACT_SHOT;
}

SEC("classifier")
int tandem_to_veth(struct __sk_buff *skb)
{
	struct ethhdr header = { .h_proto = skb->protocol };
	__u8 first;

	if (!is_ip(skb) || bpf_skb_load_bytes(skb, 0, &first, 1))
		return TC_ACT_SHOT;
	/* XFRM keeps the Ethernet header of the encrypted packet. No IP header starts with the same byte. */
	if (first != mac_address[0] && bpf_skb_change_head(skb, ETH_HLEN, 0))
		return TC_ACT_SHOT;
	for (int i = 0; i < ETH_ALEN; i++)
		header.h_dest[i] = header.h_source[i] = mac_address[i];
	if (bpf_skb_store_bytes(skb, 0, &header, sizeof(header), 0))
		return TC_ACT_SHOT;
	return bpf_redirect(veth_ifindex, 0);
}

char LICENSE[] SEC("license") = "Dual MIT/GPL";
