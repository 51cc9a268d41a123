<?xml version="1.0" encoding="UTF-8"?>
<!-- Places one call and sends audio, until an INFO request tells it to hang up. -->
<scenario name="caller">
  <send retrans="500"><![CDATA[
    INVITE sip:callee@[remote_ip]:[remote_port] SIP/2.0
    Via: SIP/2.0/UDP [public]:[local_port];branch=[branch]
    From: <sip:caller@[public]>;tag=caller
    To: <sip:callee@[remote_ip]>
    Call-ID: [call_id]
    CSeq: 1 INVITE
    Contact: <sip:caller@[public]:[local_port]>
    Max-Forwards: 70
    Content-Type: application/sdp
    Content-Length: [len]

    v=0
    o=caller 1 1 IN IP4 [public]
    s=-
    c=IN IP4 [public]
    t=0 0
    m=audio [rtpstream_audio_port] RTP/AVP 8
    a=rtpmap:8 PCMA/8000
  ]]></send>
  <recv response="200"/>
  <nop><action><exec rtp_stream="audio.raw,-1,8"/></action></nop>
  <pause milliseconds="200"/>
  <send><![CDATA[
    ACK sip:callee@[remote_ip]:[remote_port] SIP/2.0
    Via: SIP/2.0/UDP [public]:[local_port];branch=[branch]
    From: <sip:caller@[public]>;tag=caller
    To: <sip:callee@[remote_ip]>;tag=callee
    Call-ID: [call_id]
    CSeq: 1 ACK
    Max-Forwards: 70
    Content-Length: 0
  ]]></send>
  <recv request="INFO"/>
  <send retrans="500"><![CDATA[
    BYE sip:callee@[remote_ip]:[remote_port] SIP/2.0
    Via: SIP/2.0/UDP [public]:[local_port];branch=[branch]
    From: <sip:caller@[public]>;tag=caller
    To: <sip:callee@[remote_ip]>;tag=callee
    Call-ID: [call_id]
    CSeq: 2 BYE
    Max-Forwards: 70
    Content-Length: 0
  ]]></send>
  <recv response="200"/>
</scenario>
