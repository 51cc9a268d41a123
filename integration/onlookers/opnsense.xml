<?xml version="1.0"?>
<opnsense>
  <system><dnsserver>203.0.113.10</dnsserver></system>
  <interfaces>
    <wan><enable>1</enable><if>igc0</if><ipaddr>203.0.113.1</ipaddr><subnet>24</subnet><gateway>PROVIDER</gateway></wan>
    <lan><enable>1</enable><if>igc1</if><ipaddr>192.0.2.1</ipaddr><subnet>24</subnet></lan>
  </interfaces>
  <gateways>
    <gateway_item><name>PROVIDER</name><interface>wan</interface><ipprotocol>inet</ipprotocol><gateway>203.0.113.10</gateway><defaultgw>1</defaultgw></gateway_item>
  </gateways>
  <dhcpd><lan><enable>1</enable><range><from>192.0.2.110</from><to>192.0.2.199</to></range></lan></dhcpd>
  <unbound><enable>1</enable></unbound>
  <nat><outbound><mode>automatic</mode></outbound></nat>
  <filter>
    <rule><type>pass</type><interface>lan</interface><ipprotocol>inet</ipprotocol><source><network>lan</network></source><destination><any>1</any></destination></rule>
  </filter>
</opnsense>
