<?xml version="1.0" encoding="UTF-8"?>
<!-- As call.xml, for as long as -d says, and logs when each call began and when it was answered or refused. -->
<scenario name="load">
  <nop><action><log message="began [call_number] [clock_tick]"/></action></nop>
  <send retrans="500"><![CDATA[
INVITE sip:@CALLED@@[remote_ip] SIP/2.0
Via: SIP/2.0/[transport] [local_ip]:[local_port];branch=[branch]
Max-Forwards: 70
From: <sip:@CALLER@@[remote_ip]>;tag=[call_number]
To: <sip:@CALLED@@[remote_ip]>
Call-ID: [call_id]
CSeq: 1 INVITE
Contact: <sip:@CALLER@@[local_ip]:[local_port];transport=[transport]>
Content-Type: application/sdp
Content-Length: [len]

v=0
o=- 1 1 IN IP[local_ip_type] [local_ip]
s=-
c=IN IP[media_ip_type] [media_ip]
t=0 0
m=audio [media_port] RTP/AVP 0
a=rtpmap:0 PCMU/8000

]]></send>
  <recv response="100" optional="true"/>
  <recv response="503" optional="true" next="refused"/>
  <recv response="401" auth="true"/>
  <send><![CDATA[
ACK sip:@CALLED@@[remote_ip] SIP/2.0
Via: SIP/2.0/[transport] [local_ip]:[local_port];branch=[branch-2]
Max-Forwards: 70
From: <sip:@CALLER@@[remote_ip]>;tag=[call_number]
[last_To:]
Call-ID: [call_id]
CSeq: 1 ACK
Content-Length: 0

]]></send>
  <send retrans="500"><![CDATA[
INVITE sip:@CALLED@@[remote_ip] SIP/2.0
Via: SIP/2.0/[transport] [local_ip]:[local_port];branch=[branch]
Max-Forwards: 70
From: <sip:@CALLER@@[remote_ip]>;tag=[call_number]
To: <sip:@CALLED@@[remote_ip]>
Call-ID: [call_id]
CSeq: 2 INVITE
Contact: <sip:@CALLER@@[local_ip]:[local_port];transport=[transport]>
[authentication]
Content-Type: application/sdp
Content-Length: [len]

v=0
o=- 1 1 IN IP[local_ip_type] [local_ip]
s=-
c=IN IP[media_ip_type] [media_ip]
t=0 0
m=audio [media_port] RTP/AVP 0
a=rtpmap:0 PCMU/8000

]]></send>
  <recv response="100" optional="true"/>
  <recv response="180" optional="true"><action><log message="ringing [call_number] [clock_tick]"/></action></recv>
  <recv response="183" optional="true"/>
  <recv response="503" optional="true" next="refused"/>
  <recv response="200" rrs="true"><action><log message="answered [call_number] [clock_tick]"/></action></recv>
  <send><![CDATA[
ACK [next_url] SIP/2.0
Via: SIP/2.0/[transport] [local_ip]:[local_port];branch=[branch]
Max-Forwards: 70
From: <sip:@CALLER@@[remote_ip]>;tag=[call_number]
[last_To:]
Call-ID: [call_id]
CSeq: 2 ACK
Content-Length: 0

]]></send>
  @AUDIO@
  <pause/>
  <send retrans="500"><![CDATA[
BYE [next_url] SIP/2.0
Via: SIP/2.0/[transport] [local_ip]:[local_port];branch=[branch]
Max-Forwards: 70
From: <sip:@CALLER@@[remote_ip]>;tag=[call_number]
[last_To:]
Call-ID: [call_id]
CSeq: 3 BYE
Content-Length: 0

]]></send>
  <recv response="200" next="end"><action><log message="ended [call_number] [clock_tick]"/></action></recv>
  <label id="refused"/>
  <send><![CDATA[
ACK sip:@CALLED@@[remote_ip] SIP/2.0
[last_Via:]
Max-Forwards: 70
From: <sip:@CALLER@@[remote_ip]>;tag=[call_number]
[last_To:]
Call-ID: [call_id]
CSeq: [last_cseq_number] ACK
Content-Length: 0

]]><action><log message="refused [call_number] [clock_tick]"/></action></send>
  <label id="end"/>
  <nop/>
</scenario>
